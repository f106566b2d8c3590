//! Checks that the reference page is up to date. It has every field, so a change of the wire format shows in it.

use std::fmt::Write;

use crate::{AnsweredBy, CALLS, Effect, Layouts};

const HEAD: &str = "# Calls

Generated from `crates/protocol/calls/src/rows.rs` by `UPDATE_EXPECT=1 cargo test -p chronik-calls`; do not edit it.

Commands, the console and nodes use these [calls](../design/calls.md) for what Kafka has no API for. A listing of all
topics or groups leaves out those on which the caller lacks the right. An audited call has a line in the audit log,
under its name.

| Call | Versions | Answered by | Needs | Audited |
| --- | --- | --- | --- | --- |
";

#[test]
fn the_page_of_calls_is_fresh() {
    let mut page = HEAD.to_owned();
    let mut sections = String::new();
    let mut layouts = Layouts::new();
    let indented =
        |lines: Vec<String>| lines.iter().flat_map(|line| ["    ", line, "\n"]).collect::<String>();
    for row in CALLS {
        let by = match row.answered_by {
            AnsweredBy::AnyBroker => "any broker",
            AnsweredBy::EachBroker => "each broker, for itself",
            AnsweredBy::Leader => "the leader",
            AnsweredBy::Controller => "the controller",
        };
        let rights = row.rights.iter().map(|right| format!("{:?} on {:?}", right.operation, right.resource));
        let rights = rights.collect::<Vec<_>>().join(", ");
        let changes = match row.effect {
            Effect::Reads => "no",
            Effect::Changes => "yes: a change",
            Effect::SendsSecret => "yes: it sends a secret",
        };
        let name = row.name;
        writeln!(
            page,
            "| {name} | {}-{} | {by} | {rights} | {changes} |",
            row.versions.min, row.versions.max
        )
        .unwrap();
        let answer = (row.describe)(&mut layouts);
        let request = indented(layouts.remove(name).unwrap());
        let doc = row.doc.trim().replace("\n ", "\n");
        write!(sections, "\n## {name}\n\n{doc}\n\n```text\nrequest\n{request}response: {answer}\n```\n")
            .unwrap();
    }
    write!(page, "{sections}\n## Types\n\n`T?` is optional, and `[T]` an array.\n\n```text\n").unwrap();
    for (name, lines) in layouts {
        write!(page, "{name}\n{}", indented(lines)).unwrap();
    }
    page += "```\n";
    expect_test::expect_file!["../../../../docs/reference/calls.md"].assert_eq(&page);
}
