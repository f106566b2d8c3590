//! The rules for `allOf`, `anyOf`, `oneOf` and `not`.
//!
//! Each branch of the schema with fewer branches must be matched with a distinct, compatible branch of the other.

use std::collections::VecDeque;

use super::*;

impl Comparison<'_> {
    /// Compares two subschemas of different shapes. They are compatible if the writer's has become one of the reader's
    /// alternatives, or if the reader keeps one part of the writer's `allOf`.
    #[inline(never)]
    pub(super) fn different_shapes(
        &mut self,
        read_part: Part,
        read: &Shape<'_>,
        written_part: Part,
        written: &Shape<'_>,
    ) -> Compared {
        let pairs: Vec<_> = match (read, written) {
            (Shape::Combined(combinator, parts), _) if *combinator != Combinator::All || parts.len() == 1 => {
                parts.iter().map(|part| (*part, written_part)).collect()
            }
            (_, Shape::Combined(combinator, parts)) if *combinator == Combinator::All || parts.len() == 1 => {
                parts.iter().map(|part| (read_part, *part)).collect()
            }
            _ => Vec::new(),
        };
        for (read, written) in pairs {
            if self.try_parts(read, written)? {
                return Ok(());
            }
        }
        let [read, written] =
            [read, written].map(|shape| if self.is_trial { String::new() } else { shape.name() });
        let problem = format_args!("the reader's schema has {read}, where the writer's has {written}");
        self.report("TYPE_CHANGED", problem, "keep the writer's form, if need be as a branch of a oneOf");
        Ok(())
    }

    pub(super) fn combined(
        &mut self,
        reads: Combinator,
        read: &[Part],
        writes: Combinator,
        written: &[Part],
    ) -> Compared {
        let is_same_meaning = reads == writes
            || reads == Combinator::Any
            || (written.len() == 1 && (read.len() == 1 || reads == Combinator::One))
            || (read.len() == 1 && writes == Combinator::All);
        if !is_same_meaning {
            let problem = format_args!(
                "the reader's schema has {}, where the writer's has {}",
                reads.keyword(),
                writes.keyword()
            );
            self.report("COMBINED_TYPE_CHANGED", problem, "keep the keyword, or use anyOf");
            return Ok(());
        }
        let read_count = read.len();
        let written_count = written.len();
        if read_count > written_count && reads == Combinator::All {
            let problem = format_args!(
                "the reader's schema has {read_count} constraints, the writer's {written_count}"
            );
            self.report("PRODUCT_TYPE_EXTENDED", problem, "leave out the added constraints");
        } else if read_count < written_count && writes != Combinator::All {
            let problem = format_args!(
                "the reader's schema has {read_count} alternatives, the writer's {written_count}"
            );
            self.report("SUM_TYPE_NARROWED", problem, "keep every alternative");
        }
        if let Some(index) = self.unmatched(read, written)? {
            let (side, other) =
                if read_count < written_count { ("reader", "writer") } else { ("writer", "reader") };
            let problem = format_args!(
                "subschema {} of the {side}'s schema has no compatible counterpart of its own in the {other}'s",
                index + 1
            );
            let remedy = "change each branch, type or enum only so that it accepts more";
            self.report("COMBINED_TYPE_SUBSCHEMAS_CHANGED", problem, remedy);
        }
        Ok(())
    }

    pub(super) fn negations(&mut self, read: Part, written: Part) -> Compared {
        std::mem::swap(&mut self.reader, &mut self.writer);
        let excludes_less = self.try_parts(written, read);
        std::mem::swap(&mut self.reader, &mut self.writer);
        if !excludes_less? {
            let problem = format_args!("'not' excludes more in the reader's schema than in the writer's");
            self.report("NOT_TYPE_EXTENDED", problem, "exclude no more than before");
        }
        Ok(())
    }

    /// Returns a branch of the shorter list that a maximum bipartite matching leaves without a partner.
    ///
    /// The search for augmenting paths starts at a branch's own position, so unchanged lists take linear time.
    fn unmatched(&mut self, read: &[Part], written: &[Part]) -> Result<Option<usize>, Exhausted> {
        let few = read.len().min(written.len());
        let many = read.len().max(written.len());
        let mut owners: Vec<Option<usize>> = vec![None; many];
        let mut partners: Vec<Option<usize>> = vec![None; few];
        for start in 0..few {
            let mut reached_from = IndexMap::new();
            let mut queue = VecDeque::from([start]);
            let mut free = None;
            while let (None, Some(branch)) = (free, queue.pop_front()) {
                for other in (branch..many).chain(0..branch) {
                    self.budget.spend(VISIT)?;
                    let (r, w) = if read.len() < written.len() { (branch, other) } else { (other, branch) };
                    if reached_from.contains_key(&other) || !self.try_parts(read[r], written[w])? {
                        continue;
                    }
                    reached_from.insert(other, branch);
                    queue.extend(owners[other]);
                    if owners[other].is_none() {
                        free = Some(other);
                        break;
                    }
                }
            }
            if free.is_none() {
                return Ok(Some(start));
            }
            while let Some(other) = free {
                let branch = reached_from[&other];
                owners[other] = Some(branch);
                free = partners[branch].replace(other);
            }
        }
        Ok(None)
    }
}
