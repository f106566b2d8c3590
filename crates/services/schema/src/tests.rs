//! Property tests: a value goes from JSON to each format and back unchanged, and what is printed for a payload, in
//! either notation, is encoded to the same bytes.

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};
use proptest::prelude::*;

use crate::{Checks, Format, Json, Notation, Schema, UnknownMembers};

const DECIMAL: &str = "{'type':'bytes','logicalType':'decimal','precision':38,'scale':4}";
const FIXED: &str = "{'type':'fixed','name':'F','size':4,'logicalType':'decimal','precision':9}";

fn parse(format: Format, text: &str) -> Schema {
    Schema::parse(format, &text.replace('\'', "\""), &[], Checks::New).unwrap()
}

fn encode(schema: &Schema, value: &Json) -> Vec<u8> {
    let mut payload = Vec::new();
    schema.encode(&[0], value, &mut payload).unwrap();
    payload
}

/// Returns what is shown for `value`, after checking that both notations lead back to its payload.
fn round_trip(schema: &Schema, value: &Json) -> Json {
    let payload = encode(schema, value);
    let [_, plain] = [Notation::Standard, Notation::Plain].map(|notation| {
        let printed = schema.decode_as(&[0], &payload, notation).unwrap().to_string();
        let read = Json::parse_exact(&printed).unwrap();
        assert_eq!(encode(schema, &read), payload, "{printed}");
        let mut over_http = Vec::new();
        schema.encode_with(&[0], &read, UnknownMembers::Refuse, &mut over_http).unwrap();
        assert_eq!(over_http, payload, "{printed}");
        read
    });
    plain
}

/// Returns what is shown for a value of an Avro type, which must be the same if the type is optional.
fn avro(ty: &str, value: &Json) -> Json {
    let shown = round_trip(&parse(Format::Avro, ty), value);
    assert_eq!(round_trip(&parse(Format::Avro, &format!("['null',{ty}]")), value), shown);
    shown
}

fn protobuf(ty: &str, value: &Json) -> Json {
    let imports = "import 'google/protobuf/timestamp.proto'; import 'google/protobuf/duration.proto';";
    let text = format!("syntax = 'proto3'; {imports} message M {{ optional {ty} f = 1; }}");
    let shown = round_trip(&parse(Format::Protobuf, &text), &Json::object([("f", value.clone())]));
    shown.get("f").unwrap().clone()
}

fn after_epoch(elapsed: SignedDuration) -> DateTime {
    datetime(1970, 1, 1, 0, 0, 0, 0).checked_add(elapsed).unwrap()
}

/// Unscaled values of any size. Many of them have bytes that look like text.
fn unscaled() -> impl Strategy<Value = i128> {
    let limit = 10_i128.pow(38);
    let of_text = |text: String| text.bytes().fold(0_i128, |sum, byte| sum * 256 + i128::from(byte));
    prop_oneof![-70_000_i128..70_000, (1 - limit)..limit, "[0-9.a]{1,6}".prop_map(of_text)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn decimals(unscaled in unscaled()) {
        let sign = if unscaled < 0 { "-" } else { "" };
        let shown = Json::Number(format!("{sign}{}.{:04}", unscaled.abs() / 10_000, unscaled.abs() % 10_000));
        assert_eq!(avro(DECIMAL, &shown), shown);
        assert_eq!(avro(DECIMAL, &Json::Number(format!("{unscaled}e-4"))), shown);
        assert_eq!(round_trip(&parse(Format::Json, "{'multipleOf':0.0001}"), &shown), shown);
        let variable = "{'type':'record','name':'V','connect.name':'io.debezium.data.VariableScaleDecimal',
            'fields':[{'name':'scale','type':'int'},{'name':'value','type':'bytes'}]}";
        assert_eq!(avro(variable, &shown), shown);
        let small = Json::Number((unscaled % 1_000_000_000).to_string());
        assert_eq!(avro(FIXED, &small), small);
    }

    #[test]
    fn dates_and_times(count in any::<i64>(), days in -1_000_000_i32..1_000_000) {
        let date = after_epoch(SignedDuration::from_hours(24 * i64::from(days))).date();
        assert_eq!(avro("{'type':'int','logicalType':'date'}", &days.into()), Json::from(date.to_string()));
        for (unit, digits, unit_ns) in [("millis", 3_usize, 1_000_000_i64), ("micros", 6, 1000), ("nanos", 9, 1)] {
            let units = count / unit_ns;
            let moment = after_epoch(SignedDuration::from_nanos(units * unit_ns));
            for (prefix, zone) in [("", "Z"), ("local-", "")] {
                let ty = format!("{{'type':'long','logicalType':'{prefix}timestamp-{unit}'}}");
                assert_eq!(avro(&ty, &units.into()), Json::from(format!("{moment:.digits$}{zone}")));
                avro(&ty, &count.into());
            }
        }
        avro("{'type':'int','logicalType':'time-millis'}", &(count % 86_400_000).into());
        avro("{'type':'long','logicalType':'time-micros'}", &(count % 86_400_000_000).into());
        for name in ["MicroTime", "NanoTime", "Timestamp", "MicroTimestamp", "NanoTimestamp"] {
            let ty = format!("{{'type':'long','connect.name':'io.debezium.time.{name}'}}");
            avro(&ty, &(count % 86_400_000_000).into());
        }
        let odd = count | 1;
        let instant = Json::from(format!("{:.9}Z", after_epoch(SignedDuration::from_nanos(odd))));
        assert_eq!(protobuf("google.protobuf.Timestamp", &instant), instant);
        let duration = Json::from(format!("{days}.{:09}s", odd.rem_euclid(1_000_000_000)));
        assert_eq!(protobuf("google.protobuf.Duration", &duration), duration);
    }

    #[test]
    fn uuids(text in "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}") {
        let uuid = Json::from(text);
        assert_eq!(avro("{'type':'fixed','name':'U','size':16,'logicalType':'uuid'}", &uuid), uuid);
        assert_eq!(avro("{'type':'string','logicalType':'uuid'}", &uuid), uuid);
    }

    #[test]
    fn integers(signed in any::<i64>(), unsigned in any::<u64>()) {
        let spelled = Json::Number(format!("{signed}.0"));
        assert_eq!(avro("'long'", &spelled), Json::from(signed));
        for ty in ["int64", "sint64", "sfixed64"] {
            assert_eq!(protobuf(ty, &spelled), Json::from(signed.to_string()));
        }
        let large = Json::Number(unsigned.to_string());
        assert_eq!(protobuf("uint64", &large), Json::from(unsigned.to_string()));
        assert_eq!(round_trip(&parse(Format::Json, "{'type':'integer'}"), &large), large);
    }

    #[test]
    fn floats(float in any::<f32>(), double in any::<f64>()) {
        prop_assume!(float.is_finite() && double.is_finite());
        let value = Json::Number(format!("{float:?}"));
        for shown in [avro("'float'", &value), protobuf("float", &value)] {
            assert_eq!(shown.to_string().parse::<f32>().unwrap().to_bits(), float.to_bits());
        }
        let value = Json::Number(format!("{double:?}"));
        for shown in [avro("'double'", &value), protobuf("double", &value)] {
            assert_eq!(shown.as_f64().unwrap().to_bits(), double.to_bits());
        }
    }

    #[test]
    fn strings_and_bytes(text in any::<String>(), bytes in any::<Vec<u8>>()) {
        let text = Json::from(text);
        assert_eq!(avro("'string'", &text), text);
        assert_eq!(protobuf("string", &text), text);
        assert_eq!(round_trip(&parse(Format::Json, "{'type':'string'}"), &text), text);
        let bytes = Json::from(bytes.into_iter().map(char::from).collect::<String>());
        assert_eq!(avro("'bytes'", &bytes), bytes);
    }
}

#[test]
fn a_union_keeps_its_branch() {
    for (ty, value) in [
        ("['null','double']", "{'double':'NaN'}"),
        ("['float','double']", "{'double':'-Infinity'}"),
        ("['string','double']", "{'string':'NaN'}"),
        ("['string',{'type':'map','values':'string'}]", "{'map':{'string':'x'}}"),
        ("['null',{'type':'map','values':'null'}]", "{'map':{'null':null}}"),
        (
            "['long',{'type':'record','name':'R','fields':[{'name':'long','type':'long'}]}]",
            "{'R':{'long':1}}",
        ),
    ] {
        round_trip(&parse(Format::Avro, ty), &Json::parse(&value.replace('\'', "\"")).unwrap());
    }
}

#[test]
fn protobuf_refuses_what_it_would_change() {
    let schema = parse(
        Format::Protobuf,
        "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
         message M { int64 i = 1; float f = 2; double d = 3; google.protobuf.Timestamp t = 4; }",
    );
    for value in [
        r#"{"i":1.00000000000000001}"#,
        r#"{"i":1e-400}"#,
        r#"{"i":9223372036854775808}"#,
        r#"{"f":16777217}"#,
        r#"{"f":1e-50}"#,
        r#"{"d":9007199254740993}"#,
        r#"{"t":"2016-12-31T23:59:60Z"}"#,
        r#"{"t":"2027-01-07T12:00:00+02:00Z"}"#,
        r#"{"t":"2027-01-07T12:00:00+99:00"}"#,
    ] {
        assert!(schema.encode(&[0], &Json::parse(value).unwrap(), &mut Vec::new()).is_err(), "{value}");
    }
}
