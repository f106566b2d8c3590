//! How Confluent's rules see a subschema: as exactly one kind of constraint.
//!
//! A subschema with several kinds, such as `type` beside `enum`, is an `allOf` of them, and a list of types is an
//! `anyOf`. A type's keywords count as that type even without `type`.

use crate::json_schema::budget::{Budget, Exhausted};
use crate::json_schema::graph::*;

/// A subschema, or one kind of constraint in it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Part {
    pub node: NodeId,
    aspect: Aspect,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Aspect {
    Whole,
    Reference(NodeId),
    Enum,
    Const,
    /// An index into `Node::combinations`.
    Combination(usize),
    Not,
    Condition,
    TypeList,
    Type(Type),
}

pub(super) enum Shape<'a> {
    Anything,
    Nothing,
    Enum(&'a Values),
    Const(&'a Values),
    Combined(Combinator, Vec<Part>),
    Not(Part),
    Condition,
    /// A JSON type, with the node that has its keywords.
    Type(Type, &'a Node),
}

impl Part {
    pub(super) fn whole(node: NodeId) -> Part {
        Part { node, aspect: Aspect::Whole }
    }

    /// Follows references, and replaces a subschema that has only one kind of constraint with that constraint.
    pub(super) fn resolve(mut self, graph: &Graph, budget: &mut Budget) -> Result<Part, Exhausted> {
        loop {
            budget.spend(4)?;
            self = match self.aspect {
                Aspect::Reference(target) => Part::whole(target),
                Aspect::Whole => match aspects(&graph[self.node])[..] {
                    [aspect] => Part { aspect, ..self },
                    _ => return Ok(self),
                },
                _ => return Ok(self),
            };
        }
    }

    /// Returns the shape of a resolved part.
    pub(super) fn shape(self, graph: &Graph) -> Shape<'_> {
        let node = &graph[self.node];
        let part = |aspect| Part { aspect, ..self };
        match self.aspect {
            Aspect::Whole if self.node == NOTHING => Shape::Nothing,
            Aspect::Whole | Aspect::Reference(_) => match aspects(node) {
                aspects if aspects.is_empty() => Shape::Anything,
                aspects => Shape::Combined(Combinator::All, aspects.into_iter().map(part).collect()),
            },
            Aspect::Enum => node.enumeration.as_deref().map_or(Shape::Anything, Shape::Enum),
            Aspect::Const => node.constant.as_deref().map_or(Shape::Anything, Shape::Const),
            Aspect::Combination(index) => {
                let (combinator, branches) = &node.combinations[index];
                Shape::Combined(*combinator, branches.iter().copied().map(Part::whole).collect())
            }
            Aspect::Not => Shape::Not(Part::whole(node.not.unwrap_or(NOTHING))),
            Aspect::Condition => Shape::Condition,
            Aspect::TypeList => Shape::Combined(
                Combinator::Any,
                node.types.iter().copied().map(Aspect::Type).map(part).collect(),
            ),
            Aspect::Type(single) => Shape::Type(single, node),
        }
    }
}

impl Shape<'_> {
    /// Returns the shape's description for a message.
    pub(super) fn name(&self) -> String {
        match self {
            Shape::Anything => "any value".to_owned(),
            Shape::Nothing => "no value".to_owned(),
            Shape::Enum(_) => "an enum".to_owned(),
            Shape::Const(_) => "a const".to_owned(),
            Shape::Combined(Combinator::All, parts) => format!("{} constraints together", parts.len()),
            Shape::Combined(_, parts) => format!("{} alternatives", parts.len()),
            Shape::Not(_) => "a 'not'".to_owned(),
            Shape::Condition => "an 'if'".to_owned(),
            Shape::Type(single, _) => format!("the type {}", single.name()),
        }
    }
}

fn aspects(node: &Node) -> Vec<Aspect> {
    let mut aspects = Vec::from_iter(node.reference.map(Aspect::Reference));
    aspects.extend((0..node.combinations.len()).map(Aspect::Combination));
    match node.types[..] {
        [] => {}
        [only] => aspects.push(Aspect::Type(only)),
        _ => aspects.push(Aspect::TypeList),
    }
    let undeclared = |single| node.types.iter().all(|declared| declared.widened() != single);
    let others = [
        (Aspect::Enum, node.enumeration.is_some()),
        (Aspect::Const, node.constant.is_some()),
        (Aspect::Not, node.not.is_some()),
        (Aspect::Condition, node.condition.is_some()),
        (Aspect::Type(Type::Number), node.number.is_some() && undeclared(Type::Number)),
        (Aspect::Type(Type::String), node.string.is_some() && undeclared(Type::String)),
        (Aspect::Type(Type::Array), node.array.is_some() && undeclared(Type::Array)),
        (Aspect::Type(Type::Object), node.object.is_some() && undeclared(Type::Object)),
    ];
    aspects.extend(others.into_iter().filter(|(_, is_present)| *is_present).map(|(aspect, _)| aspect));
    aspects
}
