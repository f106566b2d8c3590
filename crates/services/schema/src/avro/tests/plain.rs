//! Values in the plain notation.

use super::*;

const PRICE: &str = "{'type':'bytes','logicalType':'decimal','precision':45,'scale':2}";
const FIXED: &str = "{'type':'fixed','name':'F','size':2,'logicalType':'decimal','precision':5}";
const VARIABLE: &str = "{'type':'record','name':'V','connect.name':'io.debezium.data.VariableScaleDecimal',
    'fields':[{'name':'scale','type':'int'},{'name':'value','type':'bytes'}]}";
const DATE: &str = "{'type':'int','logicalType':'date'}";

fn long(logical: &str) -> String {
    format!("{{'type':'long','logicalType':'{logical}'}}")
}

fn encode(schema: &Schema, value: &str) -> Result<Vec<u8>, String> {
    let mut payload = Vec::new();
    schema
        .encode(&json(value), Notation::Plain, UnknownMembers::Refuse, &mut payload)
        .map_err(|error| error.to_string())?;
    Ok(payload)
}

#[test]
fn what_is_shown_is_encoded_to_the_same_bytes() {
    let two_to_the_128 = format!(r"'\u0001{}'", r"\u0000".repeat(16));
    let uuid = format!(r"'\u0001{}ÿ'", r"\u0000".repeat(14));
    for (ty, standard, plain) in [
        (PRICE, r"'\u0004Ò'", "12.34"),
        (PRICE, r"'\u0000'", "0.00"),
        (PRICE, "'ÿ'", "-0.01"),
        (PRICE, r"'\u0080'", "-1.28"),
        (PRICE, r"'\u0000\u0080'", "1.28"),
        (PRICE, &two_to_the_128, "3402823669209384634633746074317682114.56"),
        (PRICE, r"'\u000012'", "125.94"),
        (PRICE, r"'\u0000d'", "1.00"),
        (FIXED, "'ÿþ'", "-2"),
        (VARIABLE, r"{'scale':3,'value':'\u0004Î'}", "1.230"),
        (
            "{'type':'fixed','name':'U','size':16,'logicalType':'uuid'}",
            &uuid,
            "'01000000-0000-0000-0000-0000000000ff'",
        ),
        (DATE, "20825", "'2027-01-07'"),
        (DATE, "2147483647", "2147483647"),
        ("{'type':'int','connect.name':'io.debezium.time.Date'}", "-1", "'1969-12-31'"),
        (
            "{'type':'long','connect.name':'io.debezium.time.MicroTimestamp'}",
            "-1",
            "'1969-12-31T23:59:59.999999'",
        ),
        (&long("timestamp-millis"), "253402214400000", "'9999-12-31T00:00:00.000Z'"),
        (&long("timestamp-millis"), "-9223372036854775808", "-9223372036854775808"),
        (&long("time-micros"), "45000000000", "'12:30:00.000000'"),
        (&long("time-micros"), "86400000000", "86400000000"),
        (&long("date"), "1", "1"),
        ("'float'", "1.100000023841858", "1.1"),
        ("['null','string','long']", "{'long':1}", "1"),
        ("['int','long']", "{'long':1}", "{'long':1}"),
        (&format!("['null',{PRICE}]"), r"{'bytes':'\u0004Ò'}", "12.34"),
        (&format!("['string',{DATE}]"), "{'int':0}", "{'int':'1970-01-01'}"),
    ] {
        let schema = parse(ty);
        let payload = encode(&schema, standard).unwrap();
        assert_eq!(schema.decode_as(&payload, Notation::Standard), Ok(json(standard)), "{ty}");
        assert_eq!(schema.decode_as(&payload, Notation::Plain), Ok(json(plain)), "{ty}");
        assert_eq!(encode(&schema, plain), Ok(payload), "{ty}");
    }
}

#[test]
fn a_decimal_in_quotes_is_a_number_unless_it_could_be_bytes() {
    let price = parse("{'type':'bytes','logicalType':'decimal','precision':6,'scale':2}");
    for value in ["12.34", "'12.34'", "'+12.340'", "1234e-2", "'1.234E1'", r"'\u0004Ò'"] {
        assert_eq!(encode(&price, value), Ok(vec![0x04, 0xd2]), "{value}");
    }
    assert!(encode(&price, "'12'").unwrap_err().contains("without quotes"));
    for value in ["'12.345'", "'12345.6'", r"'\u0001\u0000\u0000\u0000'"] {
        assert!(encode(&price, value).unwrap_err().contains("at most 6 digits"), "{value}");
    }
    let mut payload = Vec::new();
    price.encode(&json("'d'"), Notation::Standard, UnknownMembers::Refuse, &mut payload).unwrap();
    assert_eq!(payload, b"d");
    let with_default = record("Sale", &format!("{{'name':'f','type':{PRICE},'default':'0'}}"));
    assert_eq!(encode(&parse(&with_default), "{}"), Ok(vec![2, b'0']));
    assert_eq!(encode(&parse(VARIABLE), "'1.5e-05'"), Ok(vec![12, 2, 15]));
}

#[test]
fn nothing_is_rounded_or_cut() {
    let instant = long("timestamp-millis");
    assert_eq!(encode(&parse(&instant), "'1970-01-01T01:00:00.001+01:00'"), Ok(vec![2]));
    assert_eq!(
        encode(&parse(&holding(PRICE)), "{'f':1.234}").unwrap_err(),
        "field f: expected a decimal of at most 45 digits, 2 of them after the point, found 1.234"
    );
    for (ty, value) in [
        (PRICE, "1e43"),
        (PRICE, "1e-3"),
        (PRICE, "1e99999999999"),
        (PRICE, "''"),
        (PRICE, "'12,34'"),
        (PRICE, "'N/A'"),
        ("'float'", "1e39"),
        ("'double'", "9007199254740993"),
        ("{'type':'bytes','logicalType':'big-decimal'}", "'12.34'"),
        ("{'type':'fixed','name':'D','size':12,'logicalType':'duration'}", "'P1Y2M3DT4H5S'"),
        (&long("time-micros"), "'123000'"),
        (&long("local-timestamp-millis"), "'2027-01-07T12:00[Europe/Berlin]'"),
        (&instant, "'2016-12-31T23:59:60Z'"),
        (&instant, "'2017-01-01T00:59:60+01:00'"),
        (FIXED, "32768"),
        (FIXED, "100000"),
        (DATE, "'2027-01-07T12:00'"),
        (&instant, "'2027-01-07T12:00'"),
        (&instant, "'2027-01-07T12:00:00.0001Z'"),
    ] {
        assert!(encode(&parse(ty), value).is_err(), "{value}");
    }
}
