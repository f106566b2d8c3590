//! The [`crate::Plan`] of a JSON Schema.
//!
//! Only a subschema that allows one type besides null gets a type of its own. A payload is checked against those types,
//! and against no other keyword.

use indexmap::IndexMap;
use jiff::civil::{DateTime, datetime};
use jiff::fmt::temporal::Pieces;

use super::graph::{self, Combinator, Graph, Type};
use super::{Schema, invalid};
use crate::columns::{DEPTH_MAX, Field, Node, NodeId, Primitive, Shape, Sink, TooLarge, TooWide, Value};
use crate::json::Members;
use crate::{InvalidPayload, Json};

/// The most references and alternatives that are followed to find a subschema's type.
const HOPS_MAX: usize = 32;
/// The most bytes that the paths of a payload's undeclared members may have together.
const PATH_BYTES_MAX: usize = 16 << 20;
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// Reads one value into a node.
#[derive(Debug)]
pub(crate) struct Step {
    node: NodeId,
    how: How,
}

#[derive(Debug)]
enum How {
    Boolean,
    Integer,
    Number,
    String,
    DateTime,
    Json,
    Array(Box<Step>),
    Object(IndexMap<String, Step>),
}

pub(crate) fn plan(schema: &Schema) -> Result<(Shape, Step), TooWide> {
    let mut compiler = Compiler { graph: &schema.graph, shape: Shape::default(), open: Vec::new() };
    let step = compiler.step(schema.graph.root)?;
    let mut shape = Shape { root: step.node, ..compiler.shape };
    if shape.nodes.iter().any(|node| matches!(node, Node::Struct(_))) {
        shape.extra = Some(shape.leaf(Primitive::String)?);
    }
    Ok((shape, step))
}

struct Compiler<'a> {
    graph: &'a Graph,
    shape: Shape,
    /// The objects and arrays around the current subschema.
    open: Vec<graph::NodeId>,
}

impl Compiler<'_> {
    /// Returns the subschema that names the one type of another's values besides null, and that type.
    fn typed(&self, mut id: graph::NodeId) -> Option<(graph::NodeId, Type)> {
        for _ in 0..HOPS_MAX {
            let node = &self.graph[id];
            let mut types = node.types.clone();
            if types.is_empty() {
                let values = node.enumeration.iter().chain(&node.constant).flat_map(|values| &values.list);
                types.extend(values.map(|value| match value {
                    Json::Number(text) if text.parse::<i64>().is_ok() => Type::Integer,
                    other => Type::of(other),
                }));
                if types.contains(&Type::Number) {
                    types.retain(|one| *one != Type::Integer);
                }
                types.extend(node.object.is_some().then_some(Type::Object));
            }
            types.retain(|one| *one != Type::Null);
            types.dedup();
            id = match (types.as_slice(), node.reference, node.combinations.as_slice()) {
                ([Type::Object], Some(target), _) if node.object.is_none() => target,
                ([only], ..) => return Some((id, *only)),
                ([Type::Integer, Type::Number] | [Type::Number, Type::Integer], ..) => {
                    return Some((id, Type::Number));
                }
                ([], Some(target), []) => target,
                ([], None, [(combinator, branches)]) => {
                    let is_null = |branch: &&graph::NodeId| {
                        *combinator != Combinator::All && self.graph[**branch].types == [Type::Null]
                    };
                    let mut others = branches.iter().filter(|branch| !is_null(branch));
                    others.next().copied().filter(|_| others.next().is_none())?
                }
                _ => return None,
            };
        }
        None
    }

    fn leaf(&mut self, primitive: Primitive, how: How) -> Result<Step, TooWide> {
        Ok(Step { node: self.shape.leaf(primitive)?, how })
    }

    fn step(&mut self, id: graph::NodeId) -> Result<Step, TooWide> {
        let Some((id, ty)) = self.typed(id) else { return self.leaf(Primitive::String, How::Json) };
        let node = &self.graph[id];
        let items = node.array.as_ref().filter(|array| array.tuple.is_none()).and_then(|array| array.items);
        let properties = node.object.as_ref().map(|object| &object.properties).filter(|all| !all.is_empty());
        let may_nest = self.open.len() < DEPTH_MAX && !self.open.contains(&id);
        self.open.push(id);
        let step = match (ty, items, properties) {
            (Type::Boolean, ..) => self.leaf(Primitive::Boolean, How::Boolean)?,
            (Type::Integer, ..) => self.leaf(Primitive::Long, How::Integer)?,
            (Type::Number, ..) => self.leaf(Primitive::Double, How::Number)?,
            (Type::String, ..) if node.is_date_time => {
                self.leaf(Primitive::Timestamp { is_utc: true }, How::DateTime)?
            }
            (Type::String, ..) => self.leaf(Primitive::String, How::String)?,
            (Type::Array, Some(items), _) if may_nest => {
                let item = self.step(items)?;
                Step { node: self.shape.add(Node::List(item.node))?, how: How::Array(Box::new(item)) }
            }
            (Type::Object, _, Some(properties)) if may_nest => {
                let mut steps = IndexMap::new();
                let mut fields = Vec::new();
                for (name, id) in properties {
                    let step = self.step(*id)?;
                    fields.push(self.shape.field(Field::new(name, step.node))?);
                    steps.insert(name.clone(), step);
                }
                Step { node: self.shape.add(Node::Struct(fields))?, how: How::Object(steps) }
            }
            _ => self.leaf(Primitive::String, How::Json)?,
        };
        self.open.pop();
        Ok(step)
    }
}

pub(crate) fn read(
    step: &Step,
    extra: Option<NodeId>,
    payload: &[u8],
    sink: &mut dyn Sink,
) -> Result<(), InvalidPayload> {
    let text = str::from_utf8(payload).map_err(|_| invalid("the payload is not UTF-8".to_owned()))?;
    let value = Json::parse(text).map_err(|error| invalid(format!("the payload is not JSON: {error}")))?;
    let mut reader = Reader { sink, path: Vec::new(), extra: Members::new(), path_bytes: 0 };
    reader.read(step, value).map_err(|problem| InvalidPayload { path: reader.path(), problem })?;
    let Some(node) = extra.filter(|_| !reader.extra.is_empty()) else { return Ok(()) };
    let text = Json::from(reader.extra).to_string();
    sink.value(node, Value::Bytes(text.as_bytes())).map_err(|full| invalid(too_large(full)))
}

fn too_large(_: TooLarge) -> String {
    TooLarge::PROBLEM.to_owned()
}

struct Reader<'a, 's> {
    sink: &'s mut dyn Sink,
    /// The names and positions that lead to the current value. After an error, they lead to the wrong one.
    path: Vec<Result<&'a str, usize>>,
    /// The undeclared members, by their paths.
    extra: Members,
    path_bytes: usize,
}

impl<'a> Reader<'a, '_> {
    fn path(&self) -> String {
        let step =
            |step: &Result<&str, usize>| step.map_or_else(|at| format!("[{at}]"), |name| format!(".{name}"));
        let path: String = self.path.iter().map(step).collect();
        path.strip_prefix('.').unwrap_or(&path).to_owned()
    }

    fn read(&mut self, step: &'a Step, value: Json) -> Result<(), String> {
        let node = step.node;
        let text;
        let value = match (&step.how, value) {
            (_, Json::Null) => return Ok(()),
            (How::Boolean, Json::Bool(value)) => Value::Integer(value.into()),
            (How::Integer, Json::Number(text)) => {
                // `1e3` and `2.0` are integers too, as far as a double holds them exactly.
                let exact =
                    || text.parse::<f64>().ok().filter(|real| real.fract() == 0.0 && real.abs() < 9e15);
                let value = text.parse().ok().or_else(|| exact().map(|real| real as i64));
                Value::Integer(value.ok_or_else(|| format!("{text:.40} is no integer of 64 bits"))?)
            }
            (How::Number, Json::Number(text)) => {
                let value = text.parse::<f64>().ok().filter(|real| real.is_finite());
                Value::Real(value.ok_or_else(|| format!("{text:.40} does not fit a double"))?)
            }
            (How::DateTime, Json::String(text)) => Value::Integer(
                micros(&text).ok_or_else(|| format!("{text:.40} is no date and time with an offset"))?,
            ),
            (How::String, Json::String(value)) => {
                text = value;
                Value::Bytes(text.as_bytes())
            }
            (How::Json, value) => {
                text = value.to_string();
                Value::Bytes(text.as_bytes())
            }
            (How::Array(item), Json::Array(items)) => return self.array(node, item, items),
            (How::Object(steps), Json::Object(members)) => return self.object(node, steps, *members),
            (_, value) => {
                return Err(format!("the schema has another type than {}", Type::of(&value).name()));
            }
        };
        self.sink.value(node, value).map_err(too_large)
    }

    fn array(&mut self, node: NodeId, step: &'a Step, items: Vec<Json>) -> Result<(), String> {
        self.sink.open(node).map_err(too_large)?;
        for (at, item) in items.into_iter().enumerate() {
            self.sink.item(node).map_err(too_large)?;
            self.path.push(Err(at));
            self.read(step, item)?;
            self.path.pop();
        }
        Ok(())
    }

    fn object(
        &mut self,
        node: NodeId,
        steps: &'a IndexMap<String, Step>,
        members: Members,
    ) -> Result<(), String> {
        self.sink.open(node).map_err(too_large)?;
        for (name, value) in members {
            if let Some((name, step)) = steps.get_key_value(&name) {
                self.path.push(Ok(name));
                self.read(step, value)?;
                self.path.pop();
            } else {
                // Otherwise two members could have one path.
                let name = if name.contains(['.', '[', '"']) { Json::String(name).to_string() } else { name };
                let path = if self.path.is_empty() { name } else { format!("{}.{name}", self.path()) };
                self.path_bytes += path.len();
                if self.path_bytes > PATH_BYTES_MAX {
                    return Err(too_large(TooLarge));
                }
                self.extra.insert(path, value);
            }
        }
        Ok(())
    }
}

/// Returns a time of RFC 3339 in microseconds since 1970. A `Timestamp` would end before 9999-12-31.
fn micros(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces.date().to_datetime(pieces.time()?).duration_since(EPOCH).as_nanos().div_euclid(1000);
    Some(i64::try_from(local).ok()? - i64::from(pieces.to_numeric_offset()?.seconds()) * 1_000_000)
}
