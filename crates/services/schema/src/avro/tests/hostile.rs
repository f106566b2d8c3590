//! Schemas and payloads that are built to exhaust time, memory or the stack. Each meets one of the limits.

use super::*;
use crate::Policy;

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

fn refuses<T>(result: Result<T, impl ToString>, reason: &str) {
    let message = result.err().expect("an error").to_string();
    assert!(message.contains(reason) && message.len() < 5000, "{message}");
}

/// Returns a record that has 2^50 leaves.
fn doubling(leaf: &str, more: &str) -> String {
    (1..=50).fold(record("R0", leaf), |inner, level| {
        let fields =
            format!("{{'name':'a','type':{inner}{more}}},{{'name':'b','type':'R{}'{more}}}", level - 1);
        record(&format!("R{level}"), &fields)
    })
}

fn kinds(reader: &Schema, writer: &Schema) -> Vec<&'static str> {
    reader.incompatibilities(writer, Policy::Strict).iter().map(|found| found.kind).collect()
}

#[test]
fn deep_schemas() {
    let arrays = |depth| format!("{}'int'{}", "{'type':'array','items':".repeat(depth), "}".repeat(depth));
    refuses(try_parse(&arrays(30_000)), "200 levels");
    let deepest = parse(&arrays(200));
    assert_eq!(deepest.normalized().unwrap(), deepest.text());
    assert_eq!(kinds(&parse(&arrays(199)), &deepest), ["TYPE_MISMATCH"]);
    let link =
        |at: usize| record(&format!("R{at}"), &format!("{{'name':'f','type':'R{}'}}", (at + 1) % 10_000));
    refuses(try_parse(&format!("[{}]", list(10_000, link))), "200 levels");
}

#[test]
fn a_long_namespace_of_many_names() {
    let namespace = "n".repeat(500_000);
    let aliases = list(50_000, |at| format!("'A{at}'"));
    refuses(
        try_parse(&format!("{{'type':'fixed','name':'{namespace}.F','size':1,'aliases':[{aliases}]}}")),
        "8 MiB",
    );
}

#[test]
fn many_values() {
    refuses(try_parse(&format!("{{'type':'int','p':[{}]}}", list(250_000, |_| "1.1".into()))), "JSON values");
}

#[test]
fn exponential_defaults() {
    let text = doubling("", ",'default':{}");
    refuses(try_parse(&text), "too long to check");
    let stored = Schema::parse(&quoted(&text), &[], Checks::Stored).unwrap();
    refuses(
        stored.encode(&json("{}"), Notation::Plain, UnknownMembers::Refuse, &mut Vec::new()),
        "too large",
    );
}

#[test]
fn exponential_values_and_comparisons() {
    let empty = parse(&doubling("", ""));
    assert_eq!(empty.validate(&[], &[]), Ok(()));
    refuses(empty.decode(&[], &[]), "too large");
    let ints = parse(&doubling("{'name':'n','type':'int'}", ""));
    assert_eq!(kinds(&ints, &empty), ["READER_FIELD_MISSING_DEFAULT_VALUE"]);
    assert_eq!(parse(&doubling("{'name':'n','type':'float'}", "")).hazards(&ints).len(), 1);
    refuses(ints.validate(&[], &vec![0; 1 << 20]), "ends too early");
    refuses(ints.decode(&[], &vec![0; 1 << 20]), "too large");
}

#[test]
fn quadratic_comparisons() {
    let union = |ty: &str| {
        let branch = |at| record(&format!("n{at}.R"), &format!("{{'name':'f','type':'{ty}'}}"));
        parse(&format!("[{}]", list(12_000, branch)))
    };
    let ints = union("int");
    let strings = union("string");
    assert_eq!(kinds(&ints, &strings), ["SCHEMA_TOO_COMPLEX"]);
    assert_eq!(ints.hazards(&strings), []);
}

#[test]
fn wide_records() {
    let wide =
        |ty: &str| parse(&record("R", &list(30_000, |at| format!("{{'name':'f{at}','type':'{ty}'}}"))));
    let longs = wide("long");
    let floats = wide("float");
    assert_eq!(kinds(&longs, &floats).len(), 1);
    assert_eq!(floats.hazards(&longs).len(), 50);
    assert_eq!(longs.normalized().unwrap(), longs.text());
}

#[test]
fn recursive_payloads() {
    let linked = parse(&holding("['null','Order']"));
    refuses(linked.validate(&[], &vec![2; 1 << 20]), "1000 levels");
    refuses(linked.decode(&[], &vec![2; 1 << 20]), "200 levels");
}

#[test]
fn huge_counts() {
    let array = |item: &str| parse(&format!("{{'type':'array','items':{item}}}"));
    let payload = [&b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f"[..], &vec![0; 1 << 20]].concat();
    refuses(array("'null'").validate(&[], &payload), "take no bytes");
    refuses(array("'null'").decode(&[], &payload), "too large");
    refuses(array("'double'").validate(&[], &payload), "ends too early");
    let chain = (0..60).fold("'int'".to_owned(), |inner, at| {
        record(&format!("R{at}"), &format!("{{'name':'f','type':{inner}}}"))
    });
    refuses(array(&chain).validate(&[], &payload), "too many records");
    refuses(array(&chain).decode(&[], &payload), "too large");
}

#[test]
fn exponential_choices_of_branches() {
    let field = "{'name':'f','type':['A','B']}";
    let schema = parse(&format!("[{},{}]", record("A", field), record("B", field)));
    let value = json(&format!("{}1{}", "{'f':".repeat(150), "}".repeat(150)));
    refuses(schema.encode(&value, Notation::Plain, UnknownMembers::Refuse, &mut Vec::new()), "too large");
}
