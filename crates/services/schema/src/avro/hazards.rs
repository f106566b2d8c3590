//! Finds *hazards*: changes that pass the compatibility rules, but make a reader get values that were not written.
//!
//! Avro's schema resolution ignores logical types, and some of its promotions lose information. The search pairs types
//! as a reader of the new schema does. Most hazards are only advice, so the search for all of them stops silently at
//! its limits. A change of unit is refused, so it has a search of its own, which other hazards cannot crowd out.

use chronik_types::SortedSet;

use super::Schema;
use super::compatibility::{Pair, Step, counterparts, lookup_bytes};
use super::explain::extend_path;
use super::name::clip;
use super::types::{Budget, Kind, Record, Type, TypeId, Types};
use crate::json::DEPTH_MAX;
use crate::unit::Unit;
use crate::{Hazard, Json};

const STEPS_MAX: usize = 500_000;
const HAZARDS_MAX: usize = 50;

/// The kind of a hazard, and what happens to the data.
type Finding = (&'static str, String);

pub(super) fn find(new: &Schema, old: &Schema) -> Vec<Hazard> {
    search(new, old, false).found
}

/// Finds the numbers whose unit changes. Schemas that have units and are too complex to search yield a hazard too.
pub(super) fn unit_changes(new: &Schema, old: &Schema) -> Vec<Hazard> {
    if ![new, old].iter().all(|schema| schema.types.all.iter().any(|ty| unit(ty).is_some())) {
        return Vec::new();
    }
    let mut search = search(new, old, true);
    if search.found.is_empty() && (search.is_too_deep || search.budget.is_spent()) {
        search.add("SCHEMA_TOO_COMPLEX", "the scales and units of the schemas cannot be compared".to_owned());
    }
    search.found
}

fn search<'a>(new: &'a Schema, old: &'a Schema, only_units: bool) -> Search<'a> {
    let mut search = Search {
        only_units,
        is_too_deep: false,
        new: &new.types,
        old: &old.types,
        seen: SortedSet::new(),
        path: new.types.root_path(new.root),
        budget: Budget::new(if only_units { 4 * STEPS_MAX } else { STEPS_MAX }),
        found: Vec::new(),
    };
    search.pair(Pair { reader: new.root, writer: old.root }, 0);
    search
}

struct Search<'a> {
    only_units: bool,
    is_too_deep: bool,
    new: &'a Types,
    old: &'a Types,
    seen: SortedSet<Pair>,
    path: String,
    budget: Budget,
    found: Vec<Hazard>,
}

impl Search<'_> {
    fn pair(&mut self, pair: Pair, depth: usize) {
        let new = &self.new[pair.reader];
        let old = &self.old[pair.writer];
        self.is_too_deep |= depth == DEPTH_MAX;
        if depth == DEPTH_MAX || self.found.len() >= HAZARDS_MAX || !self.budget.spend(128) {
            return;
        }
        if new.named.is_some() && old.named.is_some() && !self.seen.insert(pair) {
            return;
        }
        match (&new.kind, &old.kind) {
            (_, Kind::Union(branches)) => {
                for &writer in branches {
                    self.pair(Pair { writer, ..pair }, depth + 1);
                    if self.budget.is_spent() {
                        break;
                    }
                }
            }
            (Kind::Union(branches), _) => {
                if let Some(reader) = self.branch_for(branches, old) {
                    self.pair(Pair { reader, ..pair }, depth + 1);
                }
            }
            (&Kind::Array(reader), &Kind::Array(writer)) => {
                self.step(Step::Item, Pair { reader, writer }, depth);
            }
            (&Kind::Map(reader), &Kind::Map(writer)) => {
                self.step(Step::Value, Pair { reader, writer }, depth);
            }
            (Kind::Record(new), Kind::Record(old)) => self.fields(new, old, depth),
            (Kind::Enum(new), Kind::Enum(old)) if !self.only_units => {
                let mut removed =
                    old.symbols.iter().take_while(|symbol| self.budget.spend(32 + symbol.len()));
                let removed = removed.find(|symbol| !new.symbols.contains(*symbol));
                if let (Some(symbol), Some(default)) = (removed, &new.default) {
                    let symbol = clip(symbol);
                    let default = clip(default);
                    self.add(
                        "ENUM_SYMBOL_REPLACED",
                        format!("symbol {symbol} is gone, and is read as {default}"),
                    );
                }
            }
            (reader, writer) if reader.is_same_as(writer) || reader.promotes(writer) => {
                let of_unit = unit(old).zip(unit(new)).and_then(|(old, new)| old.change_to(new));
                let other = || logical_change(new, old).or_else(|| lossy_promotion(reader, writer));
                if let Some((kind, problem)) = if self.only_units { of_unit } else { of_unit.or_else(other) }
                {
                    self.add(kind, problem);
                }
            }
            _ => {}
        }
    }

    fn add(&mut self, kind: &'static str, problem: String) {
        if self.found.len() < HAZARDS_MAX {
            self.found.push(Hazard { kind, path: self.path.clone(), problem });
        }
    }

    fn step(&mut self, step: Step<'_>, pair: Pair, depth: usize) {
        let length = self.path.len();
        extend_path(&mut self.path, step);
        self.pair(pair, depth + 1);
        self.path.truncate(length);
    }

    /// Returns the branch that a reader takes: the same type, else one of a matching name, else a promotion.
    fn branch_for(&mut self, branches: &[TypeId], old: &Type) -> Option<TypeId> {
        let new = self.new;
        let mut first = |matches: &dyn Fn(&Type) -> bool| {
            let mut affordable =
                branches.iter().copied().take_while(|_| self.budget.spend(old.label().len()));
            affordable.find(|&branch| matches(&new[branch]))
        };
        first(&|new| new.label() == old.label())
            .or_else(|| first(&|new| new.kind.is_same_as(&old.kind) && new.accepts_name_of(old)))
            .or_else(|| first(&|new| new.kind.promotes(&old.kind)))
    }

    fn fields(&mut self, new: &Record, old: &Record, depth: usize) {
        for (name, field) in &new.fields {
            if !self.budget.spend(lookup_bytes(name, field)) {
                return;
            }
            if let Some((written, counterpart)) = counterparts(name, field, old).next() {
                let pair = Pair { reader: field.ty, writer: counterpart.ty };
                self.step(Step::Field { reader: name, writer: written }, pair, depth);
            }
        }
    }
}

fn lossy_promotion(new: &Kind, old: &Kind) -> Option<Finding> {
    let rounded = |example: &str| {
        (
            "PRECISION_LOST",
            format!("{} becomes {}, which rounds large values: {example}", old.keyword(), new.keyword()),
        )
    };
    match (old, new) {
        (Kind::Int | Kind::Long, Kind::Float) => Some(rounded("16777217 is read as 16777216")),
        (Kind::Long, Kind::Double) => Some(rounded("9007199254740993 is read as 9007199254740992")),
        (Kind::Bytes, Kind::String) => Some((
            "BYTES_READ_AS_STRING",
            "bytes become a string: what is not UTF-8, such as 0xFF, is replaced or makes the reader fail"
                .to_owned(),
        )),
        _ => None,
    }
}

fn logical_type(ty: &Type) -> Option<&str> {
    ty.properties.get("logicalType")?.as_str()
}

fn logical_change(new: &Type, old: &Type) -> Option<Finding> {
    let changed = |problem| Some(("LOGICAL_TYPE_CHANGED", problem));
    match (logical_type(old).map(clip), logical_type(new).map(clip)) {
        (Some(from), Some(to)) if from == "decimal" && to == "decimal" => precision_change(new, old),
        (from, to) if from == to => None,
        (Some(from), Some(to)) => changed(format!(
            "{from} becomes {to}: the stored value is not converted, and means something else"
        )),
        // A UUID is the same text with and without its logical type.
        (Some(from), None) if from == "uuid" => None,
        (Some(from), None) => {
            changed(format!("{from} is removed: readers get the bare {}", new.kind.keyword()))
        }
        (None, Some(to)) => {
            changed(format!("{to} is added: every {} written so far is read as one", old.kind.keyword()))
        }
        (None, None) => None,
    }
}

fn precision_change(new: &Type, old: &Type) -> Option<Finding> {
    let [digits, new_digits] =
        [old, new].map(|ty| ty.properties.get("precision").and_then(Json::as_i64).unwrap_or(0));
    (new_digits < digits).then(|| {
        let problem =
            format!("the precision shrinks from {digits} to {new_digits} digits: longer values do not fit");
        ("DECIMAL_PRECISION_REDUCED", problem)
    })
}

fn unit(ty: &Type) -> Option<Unit> {
    Unit::of(|name| ty.properties.get(name), "connect.name")
}
