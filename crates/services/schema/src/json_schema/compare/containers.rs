//! The rules for objects and arrays.
//!
//! Whether a property or a tuple's item may be added or removed depends on the content model of the schema that
//! lacks it: open if it allows any other value, closed if it allows none, partially open if it has a schema for it.

use std::sync::LazyLock;

use super::scalars::{CONTAINS, ITEMS, PROPERTIES};
use super::*;

static ANY_OBJECT: LazyLock<ObjectKeywords> = LazyLock::new(ObjectKeywords::default);
static ANY_ARRAY: LazyLock<ArrayKeywords> = LazyLock::new(ArrayKeywords::default);

const OR_LENIENT: &str =
    "set compatibilityPolicy to LENIENT, or set additionalProperties to false from the first version on";

/// A keyword such as `additionalProperties`, with the kinds of incompatibility to report if it becomes `false`, or a
/// schema.
type Rest = [&'static str; 3];

const ADDITIONAL_PROPERTIES: Rest =
    ["additionalProperties", "ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"];
const UNEVALUATED_PROPERTIES: Rest =
    ["unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"];
const ADDITIONAL_ITEMS: Rest = ["additionalItems", "ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"];
const UNEVALUATED_ITEMS: Rest =
    ["unevaluatedItems", "UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"];

impl<'a> Comparison<'a> {
    pub(super) fn objects(&mut self, read: &'a Node, written: &'a Node) -> Compared {
        let [read, written] = [read, written].map(|node| node.object.as_deref().unwrap_or(&ANY_OBJECT));
        self.counts(&PROPERTIES, read.count, written.count);
        self.rest(&ADDITIONAL_PROPERTIES, Step::OtherProperties, read.additional, written.additional)?;
        self.rest(&UNEVALUATED_PROPERTIES, Step::OtherProperties, read.unevaluated, written.unevaluated)?;
        let failures = self.failures;
        for (name, &old) in &written.properties {
            self.budget.spend_on(name)?;
            if let Some(&new) = read.properties.get(name) {
                let became_required = read.required.contains(name) && !written.required.contains(name);
                self.at(Step::Property(name), (new, old), |this| {
                    this.kept_property(new, old, became_required)
                })?;
            } else {
                let new = self.undeclared(read, name)?;
                self.at(Step::Property(name), (new, old), |this| this.removed_property(new, old))?;
            }
            if self.is_trial && self.failures > failures {
                return Ok(());
            }
        }
        for (name, &new) in &read.properties {
            self.budget.spend_on(name)?;
            if !written.properties.contains_key(name) {
                let old = self.undeclared(written, name)?;
                self.at(Step::Property(name), (new, old), |this| {
                    this.added_property(new, old, read.required.contains(name))
                })?;
            }
        }
        self.dependencies(read, written)
    }

    /// Returns the schema of a property that is not in `properties`. An object with patterns never counts as open.
    fn undeclared(&mut self, object: &ObjectKeywords, name: &str) -> Result<NodeId, Exhausted> {
        for (pattern, id) in &object.patterns {
            if pattern.is_match(name, &mut self.budget)? {
                return Ok(*id);
            }
        }
        let rest = object.additional.or(object.unevaluated).unwrap_or(ANYTHING);
        Ok(if rest == ANYTHING && !object.patterns.is_empty() { NOTHING } else { rest })
    }

    fn accepts_anything(&mut self, read: NodeId) -> Result<bool, Exhausted> {
        self.try_parts(Part::whole(read), Part::whole(ANYTHING))
    }

    fn kept_property(&mut self, new: NodeId, old: NodeId, became_required: bool) -> Compared {
        if became_required && self.reader[new].default.is_none() {
            let problem = format_args!("the reader's schema requires it, and the writer's does not");
            self.report("REQUIRED_ATTRIBUTE_ADDED", problem, "leave it optional");
        }
        self.nodes(new, old).map(drop)
    }

    #[inline(never)]
    fn removed_property(&mut self, new: NodeId, old: NodeId) -> Compared {
        match new {
            NOTHING if old != NOTHING => {
                let problem = format_args!(
                    "the writer's schema has this property, and the reader's allows no such one"
                );
                let remedy = "keep it as an optional property, or set compatibilityPolicy to LENIENT";
                self.report("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", problem, remedy);
            }
            _ if !self.nodes(new, old)? => {
                let problem = format_args!(
                    "only the writer's schema declares it, and the reader's rule for other properties is stricter"
                );
                self.report(
                    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    problem,
                    "keep the property",
                );
            }
            _ => {}
        }
        Ok(())
    }

    #[inline(never)]
    fn added_property(&mut self, new: NodeId, old: NodeId, is_required: bool) -> Compared {
        let has_default = self.reader[new].default.is_some();
        let missing = format_args!("the reader's schema requires it, and the writer's does not have it");
        if old == ANYTHING {
            let any = format_args!(
                "only the reader's schema declares it, and the writer's is open: it allows any value there"
            );
            match (is_required, has_default) {
                _ if self.accepts_anything(new)? => {}
                (true, false) => {
                    self.report("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", missing, "make it optional");
                }
                (true, true) => {
                    self.report(
                        "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                        any,
                        OR_LENIENT,
                    );
                }
                (false, _) => self.report("OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", any, OR_LENIENT),
            }
            return Ok(());
        }
        if !self.nodes(new, old)? {
            let problem = format_args!(
                "only the reader's schema declares it, and the writer's rule for other properties allows more"
            );
            let remedy = "let it accept all that this rule does";
            self.report("PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", problem, remedy);
        }
        if is_required && !has_default {
            self.report("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", missing, "make it optional");
        }
        Ok(())
    }

    #[inline(never)]
    fn dependencies(&mut self, read: &'a ObjectKeywords, written: &'a ObjectKeywords) -> Compared {
        for (name, new) in &read.dependent_required {
            self.budget.spend_on(name)?;
            let kind = match written.dependent_required.get(name) {
                None => "DEPENDENCY_ARRAY_ADDED",
                Some(old) if self.first_missing(new, old)?.is_none() => continue,
                Some(old) if self.first_missing(old, new)?.is_none() => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
            };
            let problem = format_args!(
                "when {name:.100} is present, the reader's schema requires properties that the writer's does not"
            );
            self.report(kind, problem, "require no more than before");
        }
        for (name, new) in &read.dependent_schemas {
            self.budget.spend_on(name)?;
            match written.dependent_schemas.get(name) {
                Some(old) => drop(self.nodes(*new, *old)?),
                None => {
                    let problem =
                        format_args!("only the reader's schema has a dependent schema for {name:.100}");
                    self.report("DEPENDENCY_SCHEMA_ADDED", problem, "leave it out");
                }
            }
        }
        Ok(())
    }

    fn rest(&mut self, rest: &Rest, step: Step<'a>, new: Option<NodeId>, old: Option<NodeId>) -> Compared {
        let [keyword, closed, narrowed] = *rest;
        let new = new.unwrap_or(ANYTHING);
        let old = old.unwrap_or(ANYTHING);
        self.at(step, (new, old), |this| {
            let (kind, value) = match (new, old) {
                (ANYTHING, _) | (_, NOTHING) => return Ok(()),
                (NOTHING, _) => (closed, "false"),
                (_, ANYTHING) => (narrowed, "a schema"),
                _ => return this.nodes(new, old).map(drop),
            };
            let problem =
                format_args!("{keyword} is {value} in the reader's schema, and the writer's allows more");
            this.report(kind, problem, "allow as much as before");
            Ok(())
        })
    }

    pub(super) fn arrays(&mut self, read: &'a Node, written: &'a Node) -> Compared {
        let [read, written] = [read, written].map(|node| node.array.as_deref().unwrap_or(&ANY_ARRAY));
        self.counts(&ITEMS, read.count, written.count);
        self.counts(&CONTAINS, read.contained, written.contained);
        if read.unique && !written.unique {
            let problem = format_args!("only the reader's schema has uniqueItems");
            self.report("UNIQUE_ITEMS_ADDED", problem, "leave uniqueItems out");
        }
        self.at(Step::Items, (read.items.unwrap_or(ANYTHING), written.items.unwrap_or(ANYTHING)), |this| {
            match (read.items, written.items) {
                (Some(new), Some(old)) => drop(this.nodes(new, old)?),
                (Some(_), None) => {
                    let problem = format_args!("only the reader's schema has one schema for all items");
                    this.report("SCHEMA_ADDED", problem, "keep 'items' as it was");
                }
                (None, _) => {}
            }
            Ok(())
        })?;
        let [new, old] = [read, written].map(|array| array.tuple.as_deref().unwrap_or_default());
        let length = new.len().max(old.len());
        self.rest(&ADDITIONAL_ITEMS, Step::Item(length), read.additional, written.additional)?;
        self.rest(&UNEVALUATED_ITEMS, Step::Item(length), read.unevaluated, written.unevaluated)?;
        let [new_rest, old_rest] =
            [read, written].map(|array| array.additional.or(array.unevaluated).unwrap_or(ANYTHING));
        for index in 0..length {
            self.budget.spend(VISIT)?;
            let new = new.get(index).copied();
            let old = old.get(index).copied();
            self.at(Step::Item(index), (new.unwrap_or(new_rest), old.unwrap_or(old_rest)), |this| {
                match (new, old) {
                    (Some(new), Some(old)) => this.nodes(new, old).map(drop),
                    (Some(new), None) => this.added_item(new, old_rest),
                    (None, old) => this.removed_item(new_rest, old.unwrap_or(NOTHING)),
                }
            })?;
        }
        Ok(())
    }

    #[inline(never)]
    fn added_item(&mut self, new: NodeId, old_rest: NodeId) -> Compared {
        let kind = match old_rest {
            ANYTHING if !self.accepts_anything(new)? => "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
            _ if !self.nodes(new, old_rest)? => "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            _ => return Ok(()),
        };
        let problem =
            format_args!("only the reader's tuple has this item, and the writer's schema allows more there");
        self.report(kind, problem, "let the item accept all that was allowed at its position");
        Ok(())
    }

    #[inline(never)]
    fn removed_item(&mut self, new_rest: NodeId, old: NodeId) -> Compared {
        let kind = match new_rest {
            NOTHING if old != NOTHING => "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
            _ if !self.nodes(new_rest, old)? => "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            _ => return Ok(()),
        };
        let problem = format_args!(
            "only the writer's tuple has this item, and the reader's schema does not allow it there"
        );
        self.report(kind, problem, "keep the item");
        Ok(())
    }
}
