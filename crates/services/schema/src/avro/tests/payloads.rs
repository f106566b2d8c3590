//! Validating, decoding and encoding.

use expect_test::expect;

use super::*;

fn order() -> Schema {
    let line = record(
        "Line",
        "{'name':'ok','type':'boolean'},{'name':'note','type':['null','string'],'default':null}",
    );
    let fields = format!(
        "{{'name':'lines','type':{{'type':'array','items':{line}}}}},{{'name':'id','type':['int','long','bytes']}},
        {{'name':'sizes','type':{{'type':'map','values':['null','float']}},'default':{{'k':1.5}}}}"
    );
    parse(&record("Order", &fields))
}

#[test]
fn encodes_what_a_person_writes_and_decodes_as_java_does() {
    let schema = order();
    let mut payload = Vec::new();
    let mut again = Vec::new();
    schema
        .encode(
            &json("{'id':'ÿ','lines':[{'ok':true,'note':'hi'},{'ok':false}]}"),
            Notation::Plain,
            UnknownMembers::Refuse,
            &mut payload,
        )
        .unwrap();
    assert_eq!(payload, b"\x04\x01\x02\x04hi\0\0\0\x04\x02\xff\x02\x02k\x02\0\0\xc0\x3f\0");
    assert_eq!(schema.validate(&[], &payload), Ok(()));
    let decoded = schema.decode(&[], &payload).unwrap();
    expect![[r#"{"lines":[{"ok":true,"note":{"string":"hi"}},{"ok":false,"note":null}],"id":{"bytes":"ÿ"},"sizes":{"k":{"float":1.5}}}"#]].assert_eq(&decoded.to_string());
    schema.encode(&decoded, Notation::Plain, UnknownMembers::Refuse, &mut again).unwrap();
    assert_eq!(again, payload);
}

#[test]
fn names_the_field_of_a_wrong_value() {
    let values = [
        "{'lines':[],'id':1}",
        "{'lines':[],'id':{'int':5000000000}}",
        "{'lines':[],'id':true}",
        "{'lines':[],'id':'€'}",
        "{'lines':[{'ok':true},{}]}",
        "{'lines':[{'ok':true,'notes':''}]}",
        "{'lines':[],'id':'','sizes':{'k':[]}}",
    ];
    expect![[r#"
        field id: the value fits both int and long: write {"int": ...}
        field id: expected int, found 5000000000 (out of range)
        field id: expected [int, long, bytes], found true
        field id: expected bytes (a string of characters up to U+00FF), found "€"
        field lines[1].ok: it is missing, and has no default
        field lines[0].notes: the schema has no such field
        field sizes["k"]: expected [null, float], found an array
    "#]]
    .assert_eq(&lines(values.map(|value| {
        let mut out = vec![7];
        let error =
            order().encode(&json(value), Notation::Plain, UnknownMembers::Refuse, &mut out).unwrap_err();
        assert_eq!(out, [7], "a failure appends nothing");
        error.to_string()
    })));
}

#[test]
fn names_the_field_of_a_wrong_payload() {
    let payloads: [&[u8]; 8] = [
        b"\x04\x01\0\x02",
        b"\x02\x01\x02\x02\xff",
        b"\x02\x01\x02\x01",
        b"\x01\x06\x01\0\0\0\0\0",
        b"\0\x06",
        b"\0\0\xff\xff\xff\xff\x7f",
        b"\0\0\0\x02\x02k\x02\0",
        b"\0\0\0\0\0\0",
    ];
    expect![[r#"
        field lines[1].ok: a boolean is neither 0 nor 1
        field lines[0].note: a string is not UTF-8
        field lines[0].note: a length is negative
        field lines: the size of a block is not that of its items
        field id: there is no union branch 3: the schema has 3, counted from 0
        field id: an int has more than 32 bits
        field sizes["k"]: the payload ends too early: 1 of 4 bytes are there
        2 bytes are left after the value
    "#]]
    .assert_eq(&lines(payloads.map(|payload| {
        let error = order().validate(&[], payload).unwrap_err();
        assert_eq!(order().decode(&[], payload).unwrap_err(), error);
        error.to_string()
    })));
}

#[test]
fn the_schema_bytes_has_no_length() {
    for text in [r#""bytes""#, r#"{"type":"bytes","logicalType":"decimal","precision":9}"#] {
        let schema = crate::Schema::parse(crate::Format::Avro, text, &[], crate::Checks::New).unwrap();
        assert_eq!(schema.validate(&[], b"hello"), Ok(()));
        let mut encoded = Vec::new();
        schema.encode(&[], &schema.decode(&[], b"\x02\xff").unwrap(), &mut encoded).unwrap();
        assert_eq!(encoded, b"\x02\xff");
    }
}
