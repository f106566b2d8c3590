//! Changes that Confluent's rules allow, although old documents become invalid or change their meaning.
//!
//! The two texts are walked side by side, so a subschema that has moved to another definition is not followed.

use indexmap::IndexSet;

use super::resolve::{has_data, has_named_schemas};
use crate::json::Members;
use crate::{Hazard, Json};

const HAZARDS_MAX: usize = 20;

/// Constraints that the compatibility rules do not look at.
const UNCHECKED: [&str; 6] = ["if", "then", "else", "contains", "propertyNames", "patternProperties"];

/// Annotations that affect how a value is read. Kafka Connect keeps types and a decimal's scale in `connect.*`.
const INTERPRETATIONS: [&str; 5] =
    ["format", "contentEncoding", "contentMediaType", "connect.type", "connect.parameters"];

#[derive(Default)]
pub(super) struct Hazards<'a> {
    pub found: Vec<Hazard>,
    path: Vec<&'a str>,
}

impl<'a> Hazards<'a> {
    pub(super) fn compare(&mut self, now: &'a Json, before: &'a Json) {
        match (now, before) {
            (Json::Array(now), Json::Array(before)) => {
                now.iter().zip(before).for_each(|(now, before)| self.compare(now, before));
            }
            (Json::Object(now), Json::Object(before)) => {
                self.required(now, before);
                for (keyword, value) in &**now {
                    self.keyword(keyword, value, before.get(keyword));
                }
            }
            _ => {}
        }
    }

    fn add(&mut self, kind: &'static str, problem: std::fmt::Arguments<'_>) {
        if self.found.len() < HAZARDS_MAX {
            self.found.push(Hazard {
                kind,
                path: self.path.join(".").replace(".[]", "[]"),
                problem: problem.to_string(),
            });
        }
    }

    fn inside(&mut self, step: &'a str, now: &'a Json, before: &'a Json) {
        self.path.push(step);
        self.compare(now, before);
        self.path.pop();
    }

    fn keyword(&mut self, keyword: &'a str, now: &'a Json, before: Option<&'a Json>) {
        let is_flag =
            matches!(keyword, "exclusiveMinimum" | "exclusiveMaximum") && now.as_bool() == Some(true);
        if is_flag || UNCHECKED.contains(&keyword) {
            if before != Some(now) {
                let problem =
                    format_args!("'{keyword}' has changed, which no rule checks: old records may fail");
                self.add("UNCHECKED_KEYWORD_CHANGED", problem);
            }
            return;
        }
        let Some(before) = before else { return };
        let is_logical_type = keyword == "title"
            && before.as_str().is_some_and(|title| title.starts_with("org.apache.kafka.connect.data."));
        match (keyword, now) {
            _ if (is_logical_type || INTERPRETATIONS.contains(&keyword)) && now != before => {
                let problem =
                    format_args!("'{keyword}' was {before} and is {now}: old values are read in the new way");
                self.add("INTERPRETATION_CHANGED", problem);
            }
            (_, Json::Object(named)) if has_named_schemas(keyword) => {
                for (name, now) in &**named {
                    self.inside(name, now, before.get(name).unwrap_or(&Json::Null));
                }
            }
            ("items" | "prefixItems", _) => self.inside("[]", now, before),
            ("additionalProperties", _) => self.inside("*", now, before),
            _ if has_data(keyword) => {}
            _ => self.compare(now, before),
        }
    }

    /// Reports the newly required properties that the compatibility rules let pass: those with a default, which no
    /// validator fills in, and those without a schema.
    fn required(&mut self, now: &'a Members, before: &'a Members) {
        let required = |schema: &'a Members| {
            schema
                .get("required")
                .and_then(Json::as_array)
                .unwrap_or_default()
                .iter()
                .filter_map(Json::as_str)
        };
        let property = |schema: &'a Members, name| schema.get("properties")?.get(name);
        let was_required: IndexSet<&str> = required(before).collect();
        for name in required(now).filter(|name| !was_required.contains(name)) {
            let is_anything = |schema: &Json| {
                *schema == Json::Bool(true) || schema.as_object().is_some_and(Members::is_empty)
            };
            let passes = property(now, name).is_none_or(|schema| {
                schema.get("default").is_some() || (is_anything(schema) && property(before, name).is_none())
            });
            if passes {
                self.path.push(name);
                self.add(
                    "REQUIRED_PROPERTY_ADDED",
                    format_args!("it has become required: an old record without it is invalid"),
                );
                self.path.pop();
            }
        }
    }
}
