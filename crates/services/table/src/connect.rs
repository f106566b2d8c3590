//! Reads what Kafka Connect's `JsonConverter` writes: an object of a `schema` and a `payload`.
//!
//! A type becomes the same column as through Connect's converters for Avro. A value that is not of its type stays as
//! it is, and is cast like any other JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_schema::columns::{
    ANY_DECIMAL, DAYS, DEPTH_MAX, Field, MICROS, Node, NodeId, Shape, TooWide, time_of_day,
};
use chronik_schema::{Json, decimal};

use crate::cell::Cell;
use crate::columns::Primitive;

/// A schema of Connect.
#[derive(Default)]
pub(crate) struct Connect {
    pub(crate) shape: Shape,
    /// By node.
    encodings: Vec<Encoding>,
}

#[derive(Clone, Copy)]
enum Encoding {
    Plain,
    /// An unscaled value in base64, with this scale.
    Decimal(usize),
    VariableDecimal,
    /// With the microseconds of its unit.
    Timestamp(i64),
    /// With the decimal places of its unit.
    TimeOfDay(usize),
}

/// Returns the schema, if a value has one, and the payload.
pub(crate) fn split(value: Json) -> (Option<Json>, Json) {
    let is_schema =
        |schema: &Json| schema.is_null() || schema.get("type").and_then(Json::as_str).is_some_and(is_type);
    match value {
        Json::Object(mut both)
            if both.len() == 2
                && both.contains_key("payload")
                && both.get("schema").is_some_and(is_schema) =>
        {
            (
                both.swap_remove("schema").filter(|schema| !schema.is_null()),
                both.swap_remove("payload").unwrap_or_default(),
            )
        }
        other => (None, other),
    }
}

fn is_type(name: &str) -> bool {
    "boolean int8 int16 int32 int64 float double bytes string array map struct"
        .split(' ')
        .any(|known| known == name)
}

fn text<'a>(schema: &'a Json, name: &str) -> &'a str {
    schema.get(name).and_then(Json::as_str).unwrap_or_default()
}

fn primitive(schema: &Json) -> Option<(Primitive, Encoding)> {
    let parameter = |name| text(schema.get("parameters")?, name).parse::<u8>().ok();
    let timestamp = |is_utc, unit| (Primitive::Timestamp { is_utc }, Encoding::Timestamp(unit));
    let plain = |primitive| (primitive, Encoding::Plain);
    Some(match (text(schema, "name"), text(schema, "type")) {
        ("org.apache.kafka.connect.data.Decimal", "bytes") if parameter("scale").is_some() => {
            let scale = parameter("scale")?;
            let ty = match parameter("connect.decimal.precision") {
                Some(precision @ 1..=38) if scale <= precision => Primitive::Decimal { precision, scale },
                Some(_) => Primitive::String,
                None => ANY_DECIMAL,
            };
            (ty, Encoding::Decimal(scale.into()))
        }
        ("io.debezium.data.VariableScaleDecimal", _) => (ANY_DECIMAL, Encoding::VariableDecimal),
        ("org.apache.kafka.connect.data.Date" | "io.debezium.time.Date", _) => plain(Primitive::Date),
        ("org.apache.kafka.connect.data.Time" | "io.debezium.time.Time", _) => {
            (Primitive::String, Encoding::TimeOfDay(3))
        }
        ("io.debezium.time.MicroTime", _) => (Primitive::String, Encoding::TimeOfDay(6)),
        ("io.debezium.time.NanoTime", _) => (Primitive::String, Encoding::TimeOfDay(9)),
        ("org.apache.kafka.connect.data.Timestamp", _) => timestamp(true, 1000),
        ("io.debezium.time.Timestamp", _) => timestamp(false, 1000),
        ("io.debezium.time.MicroTimestamp", _) => timestamp(false, 1),
        ("io.debezium.time.ZonedTimestamp", _) => plain(Primitive::Timestamp { is_utc: true }),
        (_, "boolean") => plain(Primitive::Boolean),
        (_, "int8" | "int16" | "int32") => plain(Primitive::Int),
        (_, "int64") => plain(Primitive::Long),
        (_, "float") => plain(Primitive::Float),
        (_, "double") => plain(Primitive::Double),
        (_, "bytes") => plain(Primitive::Binary),
        (_, "string") => plain(Primitive::String),
        _ => return None,
    })
}

fn scalar(primitive: Primitive, encoding: Encoding, value: &Json) -> Option<Cell> {
    let bytes = |value: &Json| STANDARD.decode(value.as_str()?).ok();
    Some(match (encoding, primitive, value) {
        (Encoding::Decimal(scale), ..) => decimal(bytes(value)?, scale)?.into(),
        (Encoding::VariableDecimal, ..) => {
            decimal(bytes(value.get("value")?)?, value.get("scale")?.as_i64()?.try_into().ok()?)?.into()
        }
        (Encoding::TimeOfDay(digits), ..) => Cell::String(time_of_day(value.as_i64()?, digits)),
        (Encoding::Timestamp(unit), Primitive::Timestamp { is_utc }, _) => Cell::Timestamp {
            micros: value.as_i64()?.checked_mul(unit).filter(|at| MICROS.contains(at))?,
            is_utc,
        },
        (_, Primitive::Date, _) => Cell::Date(value.as_i64().filter(|days| DAYS.contains(days))?),
        (_, Primitive::Binary, _) => Cell::Binary(bytes(value)?),
        // NaN and the infinities are strings.
        (_, Primitive::Float, Json::Number(text) | Json::String(text)) => {
            Cell::Real(text.parse::<f32>().ok()?.into())
        }
        (_, Primitive::Double, Json::Number(text) | Json::String(text)) => Cell::Real(text.parse().ok()?),
        _ => return None,
    })
}

impl Connect {
    pub(crate) fn of(schema: &Json) -> Result<Connect, TooWide> {
        let mut connect = Connect::default();
        connect.shape.root = connect.node(schema, 0)?;
        connect.shape.name = schema.get("name").and_then(Json::as_str).map(str::to_owned);
        Ok(connect)
    }

    fn node(&mut self, schema: &Json, depth: usize) -> Result<NodeId, TooWide> {
        let part = |name| schema.get(name).unwrap_or(&Json::Null);
        let declared = part("fields").as_array().unwrap_or_default();
        let (leaf, encoding) = primitive(schema).unzip();
        let node = match text(schema, "type") {
            _ if leaf.is_some() || depth >= DEPTH_MAX => Node::Primitive(leaf.unwrap_or(Primitive::String)),
            "array" => Node::List(self.node(part("items"), depth + 1)?),
            "map" => Node::Map(self.node(part("keys"), DEPTH_MAX)?, self.node(part("values"), depth + 1)?),
            "struct" if !declared.is_empty() => {
                let field = |field: &Json| {
                    let is_filled = field.get("default").is_some_and(|default| !default.is_null())
                        || field.get("optional") != Some(&Json::Bool(true));
                    Ok(Field { is_filled, ..Field::new(text(field, "field"), self.node(field, depth + 1)?) })
                };
                Node::Struct(declared.iter().map(field).collect::<Result<_, TooWide>>()?)
            }
            _ => Node::Primitive(Primitive::String),
        };
        self.encodings.push(encoding.unwrap_or(Encoding::Plain));
        self.shape.add(node)
    }

    pub(crate) fn cell(&self, node: NodeId, value: Json) -> Cell {
        let is_pair = |entry: &Json| matches!(entry.as_array(), Some([_, _]));
        match (&self.shape.nodes[node], value) {
            (Node::Primitive(ty), value) => {
                scalar(*ty, self.encodings[node], &value).unwrap_or_else(|| value.into())
            }
            (Node::Struct(fields), Json::Object(mut members)) => {
                let declared = |field: &Field| {
                    members
                        .swap_remove_entry(&field.name)
                        .map(|(name, value)| (name, self.cell(field.node, value)))
                };
                let mut cells: Vec<_> = fields.iter().filter_map(declared).collect();
                cells.extend(members.into_iter().map(|(name, value)| (name, value.into())));
                Cell::Struct(cells)
            }
            (Node::List(item), Json::Array(items)) => {
                Cell::List(items.into_iter().map(|one| self.cell(*item, one)).collect())
            }
            (Node::Map(_, value), Json::Object(members)) => Cell::Map(
                members.into_iter().map(|(key, one)| (Cell::String(key), self.cell(*value, one))).collect(),
            ),
            (Node::Map(key, value), Json::Array(entries)) if entries.iter().all(is_pair) => {
                let entry =
                    |pair: &[Json]| (self.cell(*key, pair[0].clone()), self.cell(*value, pair[1].clone()));
                Cell::Map(entries.iter().filter_map(Json::as_array).map(entry).collect())
            }
            (_, value) => value.into(),
        }
    }
}
