//! Tests of the messages for incompatible and hazardous changes.

use expect_test::expect;

use super::*;
use crate::Policy;

fn enumeration(symbols: &str, more: &str) -> String {
    format!("{{'type':'enum','name':'State','symbols':[{symbols}]{more}}}")
}

#[test]
fn names_the_field_an_example_and_the_remedy() {
    let line = |fields: &str| record("Line", fields);
    let array =
        |ty: &str| format!("{{'type':'array','items':{}}}", line(&format!("{{'name':'n','type':{ty}}}")));
    let changes = [
        (array("'long'"), array("'int'")),
        (format!("['null',{}]", array("'long'")), format!("['null',{}]", array("'int'"))),
        ("['null','string']".into(), "['string']".into()),
        (line(""), line("{'name':'n','type':'int'}")),
        (enumeration("'NEW','PAID'", ""), enumeration("'NEW'", "")),
        ("{'type':'fixed','name':'A','size':2}".into(), "{'type':'fixed','name':'B','size':3}".into()),
        (
            line("{'name':'a','type':'int'},{'name':'b','type':'int'}"),
            line("{'name':'a','type':'int','aliases':['b']}"),
        ),
    ];
    let found = changes.iter().flat_map(|(writer, reader)| {
        parse(&holding(reader)).incompatibilities(&parse(&holding(writer)), Policy::Strict)
    });
    expect![[r#"
        TYPE_MISMATCH at Order.f[].n: the writer's schema allows long, which the reader's int cannot read
          {"f":[{"n":5000000000}]}
          keep the type, use a union that includes long, or add a new field with a default
        MISSING_UNION_BRANCH at Order.f[].n: the writer's schema allows long, which the reader's int cannot read
          {"f":{"array":[{"n":5000000000}]}}
          keep the type, use a union that includes long, or add a new field with a default
        MISSING_UNION_BRANCH at Order.f: the writer's schema allows null, and no branch of the reader's [string] reads it
          {"f":null}
          add null to the reader's union
        READER_FIELD_MISSING_DEFAULT_VALUE at Order.f.n: the reader's field n has no default, and the writer's record Line lacks it
          {"f":{}}
          give the field a "default"; if it was renamed, list its other name in "aliases"
        MISSING_ENUM_SYMBOLS at Order.f: the reader's enum State lacks the writer's symbol PAID
          {"f":"PAID"}
          keep the symbols, or give the reader's enum a "default" symbol
        NAME_MISMATCH at Order.f: the writer's schema has fixed A, and the reader's has fixed B
          {"f":"xx"}
          keep the name, or add "aliases": ["A"] to the reader's type
        FIXED_SIZE_MISMATCH at Order.f: the writer's fixed A has 2 bytes, and the reader's has 3
          {"f":"xx"}
          keep the size, or add a new field with a default
         at Order.f.a: the name and aliases of the reader's field a match the writer's record Line twice
          {"f":{"a":1,"b":1}}
          remove an alias, so that only one of the writer's fields matches
    "#]].assert_eq(&lines(found.map(|it| {
        format!("{} at {}: {}\n  {}\n  {}", it.kind, it.path, it.problem, it.example.unwrap(), it.remedy)
    })));
}

#[test]
fn aliases_promotions_defaults_and_recursion_are_compatible() {
    let writer = record("a.Old", "{'name':'n','type':'int'},{'name':'next','type':['null','Old']}");
    let reader =
        "{'type':'record','name':'New','aliases':['a.Old'],'fields':[{'name':'next','type':['New','null']},
        {'name':'m','aliases':['n'],'type':['null','double']},{'name':'added','type':'int','default':0}]}";
    assert_eq!(parse(reader).incompatibilities(&parse(&writer), Policy::Strict), []);
}

#[test]
fn finds_compatible_changes_that_change_values() {
    let logical = |ty: &str, name: &str| format!("{{'type':'{ty}','logicalType':'{name}'}}");
    let decimal = |digits, scale| {
        format!("{{'type':'bytes','logicalType':'decimal','precision':{digits},'scale':{scale}}}")
    };
    let changes = [
        (decimal(9, 2), format!("['null',{}]", decimal(9, 4))),
        (decimal(9, 2), decimal(5, 2)),
        (logical("long", "timestamp-millis"), logical("long", "timestamp-micros")),
        (logical("int", "date"), logical("long", "timestamp-millis")),
        ("'long'".into(), "'double'".into()),
        ("'bytes'".into(), "'string'".into()),
        (enumeration("'NEW','PAID'", ""), enumeration("'NEW'", ",'default':'NEW'")),
        // These are harmless.
        (decimal(5, 2), decimal(9, 2)),
        ("'long'".into(), "['double','long']".into()),
        ("'int'".into(), "'double'".into()),
    ];
    let found = changes.iter().flat_map(|(old, new)| {
        let old = parse(&holding(old));
        let new = parse(&holding(new));
        assert_eq!(new.incompatibilities(&old, Policy::Strict), []);
        new.hazards(&old)
    });
    expect![[r"
        DECIMAL_SCALE_CHANGED at Order.f: the scale changes from 2 to 4: 12.34 is read as 0.1234
        DECIMAL_PRECISION_REDUCED at Order.f: the precision shrinks from 9 to 5 digits: longer values do not fit
        TIME_UNIT_CHANGED at Order.f: the unit changes from milliseconds to microseconds, and the stored number is not converted
        TIME_UNIT_CHANGED at Order.f: the unit changes from days to milliseconds, and the stored number is not converted
        PRECISION_LOST at Order.f: long becomes double, which rounds large values: 9007199254740993 is read as 9007199254740992
        BYTES_READ_AS_STRING at Order.f: bytes become a string: what is not UTF-8, such as 0xFF, is replaced or makes the reader fail
        ENUM_SYMBOL_REPLACED at Order.f: symbol PAID is gone, and is read as NEW
    "]].assert_eq(&lines(found.map(|it| format!("{} at {}: {}", it.kind, it.path, it.problem))));
}

#[test]
fn an_ambiguous_alias_counts_in_a_branch_of_another_name() {
    let written = record("B", "{'name':'a','type':'int'},{'name':'b','type':'int'}");
    let other = record("A", "{'name':'a','type':'int','aliases':['b']}");
    let count =
        |reader: String| parse(&reader).incompatibilities(&parse(&written), crate::Policy::Strict).len();
    assert_eq!([format!("[{other},{written}]"), format!("[{written},{other}]")].map(count), [1, 0]);
}
