//! The audit log with a file, with a pipe that nobody reads, and with a disk that is full for a time.

use std::io::{self, BufRead, BufReader, pipe};
use std::net::Ipv4Addr;

use chronik_runtime::audit::{Change, FailedLogin, Outcome};
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};
use serde_json::Value;

use super::*;

fn event<'a>(user: &'a &'a str, act: Act<'a>) -> AuditEvent<'a> {
    let party = Party::User((*user).into());
    AuditEvent { party, principal: Some(user), address: Ipv4Addr::LOCALHOST.into(), api: "Test", act }
}

fn refusal(name: &str) -> Act<'_> {
    Act::Refused { operation: Operation::Read, resource: ResourceType::Topic, name, because: &"no rule" }
}

fn deletion(name: &str, code: ErrorCode) -> (Change, Outcome) {
    (Change::of(Operation::Delete, ResourceType::Group, name), Outcome::of_code(code, false))
}

fn parse(line: &str) -> Value {
    serde_json::from_str(line).unwrap()
}

/// Closes the log, and returns all that it writes to the pipe.
fn drain(log: AuditLog, reader: io::PipeReader) -> Vec<Value> {
    drop(log);
    BufReader::new(reader).lines().map(|line| parse(&line.unwrap())).collect()
}

#[test]
fn a_restart_appends_and_no_name_breaks_a_line() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    for name in ["a \"quoted\"\nname\u{9b}".to_owned(), "\u{20ac}".repeat(10_000)] {
        let log = AuditLog::open(path.to_str().unwrap()).unwrap();
        log.record(&event(&"alice", refusal(&name)));
        assert_eq!(log.0.flush(Instant::now() + Duration::from_mins(1)), 0);
    }
    let text = std::fs::read_to_string(&path).unwrap();
    assert_eq!(parse(text.lines().next().unwrap())["name"], "a \"quoted\"\u{240a}name\u{fffd}");
    assert!(text.lines().count() == 2 && text.len() < 1600);
}

#[test]
fn many_names_share_their_lines_and_none_is_lost() {
    let names: Vec<String> = (0..100_000).map(|number| format!("m{number:x}")).collect();
    let code = |name: &str| if name.ends_with('7') { ErrorCode::None } else { ErrorCode::GroupIdNotFound };
    let changes: Vec<_> = names.iter().map(|name| deletion(name, code(name))).collect();
    let lines = line::of_changes(&event(&"mallory", Act::Changed(&changes)), changes.iter().collect());
    assert!(lines.concat().len() < 2 * names.iter().map(|name| name.len() + 1).sum::<usize>());
    let mut count = 0;
    for line in lines.iter().map(|line| parse(line)) {
        for name in line["more"].as_array().into_iter().flatten().chain([&line["name"]]) {
            assert_eq!(line["outcome"] == "ok", code(name.as_str().unwrap()).is_none());
            count += 1;
        }
    }
    assert_eq!(count, names.len());
}

#[test]
fn a_long_name_is_not_repeated_for_each_value_and_no_value_is_cut() {
    let padded = format!("{}1", "0".repeat(30_000));
    let (change, outcome) = deletion(&"\u{1}".repeat(30_000), ErrorCode::None);
    let values = (0..10_000).map(|number| number.to_string()).chain([padded.clone()]).collect();
    let changes = [(Change { values, ..change }, outcome)];
    let text =
        line::of_changes(&event(&"mallory", Act::Changed(&changes)), changes.iter().collect()).concat();
    assert!(text.len() < 4 * 100_000 && text.contains(&padded));
}

#[test]
fn a_flood_behind_a_stalled_reader_costs_others_nothing_and_loses_no_change() {
    let (reader, writer) = pipe().unwrap();
    let log = AuditLog::writing_to(writer).unwrap();
    let name = "x".repeat(30_000);
    let mut changes = 0;
    while !log.has_backlog(&Party::User("mallory".into())) {
        log.record(&event(&"mallory", Act::Changed(&[deletion(&name, ErrorCode::None)])));
        changes += 1;
    }
    for _ in 0..100 {
        log.record(&event(&"mallory", Act::LoggedIn { mechanism: "PLAIN" }));
    }
    assert!(!log.has_backlog(&Party::User("alice".into())));
    log.record(&event(&"alice", refusal("hers")));
    assert!(log.0.flush(Instant::now()) > 0);
    let lines = drain(log, reader);
    let of = |event: &str| lines.iter().filter(|line| line["event"] == event).collect::<Vec<_>>();
    assert_eq!((of("allowed").len(), &of("refused")[0]["principal"]), (changes, &"alice".into()));
    let dropped: u64 = of("dropped").iter().filter_map(|line| line["count"].as_u64()).sum();
    assert_eq!(of("login").len() as u64 + dropped, 100);
    assert_eq!(
        (&of("dropped")[0]["principal"], &of("dropped")[0]["kind"]),
        (&"User:mallory".into(), &"login".into())
    );
}

#[test]
fn one_huge_request_leaves_the_others_their_share() {
    let mut queue = Queue::default();
    let [mallory, alice] = ["mallory", "alice"].map(|name| Party::User(name.into()));
    let megabytes = |count| vec!["x".repeat(1 << 20); count];
    assert!(!queue.push_admitted(Source::of(&event(&"mallory", refusal("x"))), &mallory, megabytes(70)));
    assert!(queue.bytes() == 4 << 20 && queue.has_drops());
    queue.push(&mallory, megabytes(70));
    queue.push(&alice, megabytes(1));
    assert!(queue.has_backlog(&mallory) && !queue.has_backlog(&alice));
    while let Some((party, line)) = queue.take() {
        queue.written(&party, line.len());
    }
    assert!(!queue.has_backlog(&mallory));
}

#[test]
fn each_source_has_a_rate_of_its_own() {
    let mut queue = Queue::default();
    let mut admitted = |count, event: &dyn Fn(usize) -> Source| {
        (0..count).filter(|number| queue.admit(event(*number), Duration::ZERO)).count()
    };
    let login = |user: &str, is_known| {
        let act =
            Act::NotLoggedIn(FailedLogin { mechanism: "PLAIN", user: Some(user), is_known, because: "" });
        Source::of(&AuditEvent { party: Party::Strangers, ..event(&"", act) })
    };
    assert_eq!(admitted(500, &|_| Source::of(&event(&"mallory", refusal("x")))), 20);
    assert_eq!(admitted(1, &|_| Source::of(&event(&"alice", refusal("x")))), 1);
    assert_eq!(admitted(500, &|_| login("nobody", false)), 20);
    assert_eq!(admitted(500, &|number| login(&number.to_string(), false)), 80);
    assert_eq!(admitted(1, &|_| login("alice", true)), 1);
    queue.report_drops();
    let counts = std::iter::from_fn(|| queue.take()).map(|(_, line)| parse(&line)["count"].as_u64().unwrap());
    assert_eq!(counts.collect::<Vec<_>>(), [900, 480]);
}

#[test]
fn a_write_that_fails_goes_on_where_it_stopped() {
    struct FullOnce(io::PipeWriter, u32);
    impl Write for FullOnce {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.1 += 1;
            if self.1 == 2 {
                Err(ErrorKind::StorageFull.into())
            } else {
                self.0.write(&bytes[..bytes.len().min(50)])
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let (reader, writer) = pipe().unwrap();
    let log = AuditLog::writing_to(FullOnce(writer, 0)).unwrap();
    log.record(&event(&"alice", Act::Changed(&[deletion("g", ErrorCode::None)])));
    assert_eq!(drain(log, reader)[0]["name"], "g");
}
