//! Stored and normalized texts, refusals, references and tags.

use expect_test::expect;

use super::super::number::java_text;
use super::*;
use crate::{Dependency, Entity, EntityKind, Rendering, Tagged};

const ORDER: &str = "{'z':1e10,'aliases':['Sale','eu.Old'],'name':'shop.Order','type':'error','fields':[
    {'default':1,'type':{'type':'float'},'name':'a','y':{'b':2.50,'a':1},'x':0},
    {'name':'b','type':['null','Id'],'default':null,'order':'IGNORE'}, /* Id is defined later. */
    {'name':'c','type':{'type':'fixed','name':'Id','size':2}},
    {'name':'d','type':['null','string'],'default':'x'}]}";

#[test]
fn prints_as_java_does() {
    let schema = parse(ORDER);
    let texts = [schema.text(), schema.normalized().unwrap()];
    expect![[r#"
        {"type":"error","name":"Order","namespace":"shop","fields":[{"name":"a","type":"float","default":1,"y":{"b":2.5,"a":1},"x":0},
          {"name":"b","type":["null",{"type":"fixed","name":"Id","size":2}],"default":null,"order":"ignore"},
          {"name":"c","type":"Id"},
          {"name":"d","type":["null","string"],"default":"x"}],"z":1.0E10,"aliases":["Sale","eu.Old"]}
        {"type":"record","name":"Order","namespace":"shop","fields":[{"name":"a","type":"float","default":1.0,"x":0,"y":{"a":1,"b":2.5}},
          {"name":"b","type":["null",{"type":"fixed","name":"Id","size":2}],"default":null,"order":"ignore"},
          {"name":"c","type":"Id"},
          {"name":"d","type":["null","string"]}],"z":1.0E10,"aliases":["eu.Old","Sale"]}
    "#]].assert_eq(&lines(texts).replace("},{\"name", "},\n  {\"name"));
}

#[test]
fn the_normal_form_has_no_empty_doc_and_the_logical_type_first() {
    let row = |doc: &str, properties: &str| {
        format!(
            "{{'type':'record','name':'Row',{doc}'fields':[{{'name':'at','type':{{'type':'long',{properties}}}}}]}}"
        )
    };
    let normalized =
        parse(&row("'doc':'',", "'connect.version':1,'logicalType':'timestamp-millis'")).normalized();
    assert_eq!(normalized.unwrap(), quoted(&row("", "'logicalType':'timestamp-millis','connect.version':1")));
}

#[test]
fn spells_numbers_as_java_does() {
    let doubles = [0.0, -0.0, 100.0, 9_999_999.5, 1e7, 0.001, 0.000_99, 5e-324, f64::MAX, f64::NEG_INFINITY];
    expect!["0.0 -0.0 100.0 9999999.5 1.0E7 0.001 9.9E-4 4.9E-324 1.7976931348623157E308 -Infinity"]
        .assert_eq(&doubles.map(java_text).join(" "));
    expect!["0.1 1.4E-45 1.6777216E7"].assert_eq(&[0.1_f32, 1e-45, 16_777_216.0].map(java_text).join(" "));
}

#[test]
fn says_why_a_schema_is_refused() {
    let texts = [
        "{'type':'int',}".to_owned(),
        "'int' // comment".to_owned(),
        holding("'Missing'"),
        holding("['int',{'type':'int'}]"),
        holding("'int','default':null"),
        holding("['null','Order'],'default':{'f':null}"),
        holding("{'type':'enum','name':'E','symbols':['A'],'default':'B'}"),
        holding(&record("Line", "{'name':'a-b','type':'int'}")),
        holding(&record("Order", "")),
    ];
    expect![[r#"
        the schema is not valid JSON: expected a name in double quotes at line 1, column 15
        the schema is not valid JSON: unexpected text after the value at line 1, column 7
        type Missing is not defined: correct its name, define it, or add a reference to its schema
        field Order.f: a union has two branches of type int
        field Order.f: the default null is not a value of type int
        field Order.f: the default {"f":null} is read as the enclosing record Order, which is not complete there: choose another default, or reorder the union
        field Order.f: enum E: the default B is not one of the symbols
        field Line.a-b: "a-b" is not a valid field name: use only A-Z, a-z, 0-9 and _, and do not start with a digit
        field Order.f: type Order has two definitions that differ
    "#]].assert_eq(&lines(texts.map(|text| try_parse(&text).unwrap_err().0)));
}

#[test]
fn a_stored_schema_may_have_odd_names_and_defaults() {
    let text = quoted(&record("a-b.C", "{'name':'höhe','type':'int','default':'x'}"));
    assert!(Schema::parse(&text, &[], Checks::Stored).is_ok());
    assert!(Schema::parse(&text, &[], Checks::New).is_err());
}

#[test]
fn the_order_of_keys_does_not_count_but_a_doc_does() {
    let ours =
        parse("{'type':'record','name':'A','fields':[{'name':'f','type':'int','z':{'b':1,'a':2},'y':1}]}");
    let sorted = "{'fields':[{'name':'f','type':'int','y':1,'z':{'a':2,'b':1}}],'name':'A','type':'record'}";
    assert!(ours.is_equivalent(&parse(sorted)));
    assert!(!ours.is_equivalent(&parse(&sorted.replace("'y'", "'doc':'','y'"))));
    assert!(ours.has_field("f") && !ours.has_field("z"));
}

#[test]
fn referenced_types_stay_names_until_resolved() {
    let line = record("shop.Line", "{'name':'n','type':['null','int']}");
    let dependencies = [Dependency { name: "shop.Line", text: &quoted(&line) }];
    for text in [holding("'shop.Line'"), holding(&line)] {
        let schema = Schema::parse(&quoted(&text), &dependencies, Checks::New).unwrap();
        assert_eq!(schema.text(), quoted(&holding("'shop.Line'")));
        assert_eq!(schema.normalized().unwrap(), schema.text());
        assert_eq!(schema.render(Rendering::Resolved).unwrap(), Some(parse(&holding(&line)).text()));
    }
}

#[test]
fn tags_are_added_listed_and_removed() {
    let tagged =
        |kind, path: &str| Tagged { entity: Entity { kind, path: path.into() }, tags: vec!["PII".into()] };
    let tags = [tagged(EntityKind::Record, "Order"), tagged(EntityKind::Field, "shop.Line.n")];
    let plain = parse(&holding(&record("shop.Line", "{'name':'n','type':'int'}")));
    let edited = parse(&plain.with_tags(&tags, &[]).unwrap());
    assert_eq!(edited.tags(), tags);
    assert_eq!(edited.with_tags(&[], &tags).unwrap(), plain.text());
    let missing = plain.with_tags(&[tagged(EntityKind::Field, "Order.n")], &[]);
    assert_eq!(missing.unwrap_err().0, "the schema has no field Order.n");
}

#[test]
fn what_java_refuses_about_unfinished_types_is_refused_only_in_a_new_schema() {
    let node = record("Node", "{'name':'next','type':['null','Node']}");
    let early =
        record("Line", "{'name':'a','type':'Id'},{'name':'b','type':{'type':'fixed','name':'Id','size':1}}");
    for (text, problem) in [
        (format!("[{node},{}]", holding(&node)), "type Node is defined twice"),
        (holding("['Order',{'type':'map','values':'int'}],'default':{}"), "the enclosing record Order"),
        (holding(&format!("{early},'default':{{'a':'x','b':'y'}}")), "is not a value of type"),
    ] {
        assert!(try_parse(&text).unwrap_err().0.contains(problem), "{text}");
        Schema::parse(&quoted(&text), &[], Checks::Stored).unwrap();
    }
}

#[test]
fn a_default_does_not_hide_a_missing_type() {
    for ty in ["'shop.Hand'", "['shop.Hand','null']"] {
        let error = try_parse(&holding(&format!("{ty},'default':'LEFT'"))).unwrap_err();
        assert!(error.0.starts_with("type shop.Hand is not defined"), "{error}");
    }
}
