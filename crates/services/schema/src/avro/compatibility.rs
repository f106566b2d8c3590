//! Whether a reader's type can read a writer's type: the rules of Java's `SchemaCompatibility`.
//!
//! Each pair of types is compared once. A pair that is still being compared counts as compatible, which ends
//! the recursion of recursive types. The result is a graph of causes, which `explain` puts into words.

use chronik_types::SortedMap;

use super::types::{Budget, Field, Kind, Record, TypeId, Types};

/// The most work for one comparison. Two schemas can have as many pairs as the product of their types.
const STEPS_MAX: usize = 500_000;
/// The budget cost of remembering a pair, in bytes as `Budget::spend` counts them.
const PAIR_BYTES: usize = 128;
const DEPTH_MAX: usize = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair {
    pub(super) reader: TypeId,
    pub(super) writer: TypeId,
}

/// The way from a pair of types to a pair inside it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step<'a> {
    Field { reader: &'a str, writer: &'a str },
    Item,
    Value,
    WriterBranch,
    ReaderBranch,
}

/// Why the types of a pair are incompatible.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause<'a> {
    Type,
    Name,
    Size {
        reader: usize,
        writer: usize,
    },
    /// The first symbol that the reader lacks, and the number of others.
    Symbols(&'a str, usize),
    /// A reader's field that has neither a counterpart nor a default.
    NoDefault(&'a str, &'a Field),
    /// A reader's field whose name and aliases match several of the writer's fields.
    Ambiguous(&'a str),
    /// No branch of the reader's union resembles the writer's type.
    Branch,
    Inside(Step<'a>, Pair),
}

/// The comparison was given up.
pub(super) struct TooComplex;

/// The causes of each compared pair. A compatible pair has none.
pub(super) type Causes<'a> = SortedMap<Pair, Vec<Cause<'a>>>;

pub(super) fn compare<'a>(
    reader: &'a Types,
    writer: &'a Types,
    root: Pair,
) -> Result<Causes<'a>, TooComplex> {
    let attempt = |tries_every_record, steps| {
        let causes = Causes::new();
        let budget = Budget::new(steps);
        let mut comparison =
            Comparison { reader, writer, causes, budget, tries_every_record, ambiguities: 0 };
        comparison.is_compatible(root, 0)?;
        Ok(comparison.causes)
    };
    attempt(true, STEPS_MAX / 5).or_else(|TooComplex| attempt(false, STEPS_MAX))
}

/// Returns the writer's fields that a reader's field matches by its name or an alias.
pub(super) fn counterparts<'a>(
    name: &'a String,
    field: &'a Field,
    writer: &'a Record,
) -> impl Iterator<Item = (&'a String, &'a Field)> {
    std::iter::once(name).chain(&field.aliases).filter_map(|name| writer.fields.get_key_value(name))
}

/// Returns the bytes that `counterparts` hashes.
pub(super) fn lookup_bytes(name: &str, field: &Field) -> usize {
    32 + name.len() + field.aliases.iter().map(|alias| 32 + alias.len()).sum::<usize>()
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    causes: Causes<'a>,
    budget: Budget,
    /// Whether a record is also compared with the union branches that have another name, as in Java. Those never match,
    /// but an ambiguous alias in one fails the comparison. This takes quadratic time, so it is skipped if the first
    /// attempt runs out of budget.
    tries_every_record: bool,
    ambiguities: usize,
}

impl<'a> Comparison<'a> {
    fn spend(&mut self, bytes: usize) -> Result<(), TooComplex> {
        if self.budget.spend(bytes) { Ok(()) } else { Err(TooComplex) }
    }

    fn is_compatible(&mut self, pair: Pair, depth: usize) -> Result<bool, TooComplex> {
        self.spend(PAIR_BYTES)?;
        if let Some(causes) = self.causes.get(&pair) {
            return Ok(causes.is_empty());
        }
        if depth == DEPTH_MAX {
            return Err(TooComplex);
        }
        self.causes.insert(pair, Vec::new());
        let causes = self.causes_of(pair, depth + 1)?;
        let is_compatible = causes.is_empty();
        if !is_compatible {
            self.causes.insert(pair, causes);
        }
        Ok(is_compatible)
    }

    fn inside(&mut self, step: Step<'a>, pair: Pair, depth: usize) -> Result<Option<Cause<'a>>, TooComplex> {
        Ok((!self.is_compatible(pair, depth)?).then_some(Cause::Inside(step, pair)))
    }

    fn causes_of(&mut self, pair: Pair, depth: usize) -> Result<Vec<Cause<'a>>, TooComplex> {
        let reader = &self.reader[pair.reader];
        let writer = &self.writer[pair.writer];
        self.spend(writer.label().len())?;
        let mut causes = Vec::new();
        if reader.kind.is_same_as(&writer.kind) && !reader.accepts_name_of(writer) {
            causes.push(Cause::Name);
        }
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                for &writer in branches {
                    causes.extend(self.inside(Step::WriterBranch, Pair { writer, ..pair }, depth)?);
                }
            }
            (Kind::Union(branches), _) => causes.extend(self.branches(branches, pair.writer, depth)?),
            (&Kind::Array(reader), &Kind::Array(writer)) => {
                causes.extend(self.inside(Step::Item, Pair { reader, writer }, depth)?);
            }
            (&Kind::Map(reader), &Kind::Map(writer)) => {
                causes.extend(self.inside(Step::Value, Pair { reader, writer }, depth)?);
            }
            (&Kind::Fixed(reader), &Kind::Fixed(writer)) if reader != writer => {
                causes.push(Cause::Size { reader, writer });
            }
            (Kind::Enum(reader), Kind::Enum(writer)) if reader.default.is_none() => {
                self.spend(writer.symbols.iter().map(|symbol| 32 + symbol.len()).sum())?;
                let mut missing = writer.symbols.difference(&reader.symbols);
                causes.extend(missing.next().map(|first| Cause::Symbols(first, missing.count())));
            }
            (Kind::Record(reader), Kind::Record(writer)) => {
                self.fields(reader, writer, depth, &mut causes)?;
            }
            (reader, writer) if reader.is_same_as(writer) || reader.promotes(writer) => {}
            _ => causes.push(Cause::Type),
        }
        Ok(causes)
    }

    /// Returns `None` if a branch of the reader's union can read the writer's type. Otherwise returns the cause from
    /// the first branch of the same kind and name, or `Cause::Branch` if there is no such branch. A branch with an
    /// ambiguous alias ends the search, and its cause is returned.
    fn branches(
        &mut self,
        branches: &[TypeId],
        writer: TypeId,
        depth: usize,
    ) -> Result<Option<Cause<'a>>, TooComplex> {
        let written = &self.writer[writer];
        let mut first = None;
        for &reader in branches {
            self.spend(written.label().len())?;
            let branch = &self.reader[reader];
            if branch.kind.promotes(&written.kind) {
                return Ok(None);
            }
            let has_name = branch.accepts_name_of(written);
            let ambiguities = self.ambiguities;
            if branch.kind.is_same_as(&written.kind) && (has_name || self.tries_every_record) {
                match self.inside(Step::ReaderBranch, Pair { reader, writer }, depth)? {
                    None => return Ok(None),
                    cause if self.ambiguities > ambiguities => return Ok(cause),
                    cause if has_name => first = first.or(cause),
                    Some(_) => {}
                }
            }
        }
        Ok(first.or(Some(Cause::Branch)))
    }

    fn fields(
        &mut self,
        reader: &'a Record,
        writer: &'a Record,
        depth: usize,
        causes: &mut Vec<Cause<'a>>,
    ) -> Result<(), TooComplex> {
        for (name, field) in &reader.fields {
            self.spend(lookup_bytes(name, field))?;
            let mut matches = counterparts(name, field, writer);
            match (matches.next(), matches.next()) {
                (None, _) if field.default.is_some() => {}
                (None, _) => causes.push(Cause::NoDefault(name, field)),
                (Some((written, counterpart)), None) => {
                    let step = Step::Field { reader: name, writer: written };
                    causes.extend(self.inside(
                        step,
                        Pair { reader: field.ty, writer: counterpart.ty },
                        depth,
                    )?);
                }
                (Some(_), Some(_)) => {
                    self.ambiguities += 1;
                    causes.push(Cause::Ambiguous(name));
                }
            }
        }
        Ok(())
    }
}
