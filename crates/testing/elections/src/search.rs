//! Visits every state of a model that can be reached with a bounded number of faults.
//!
//! States are visited in order of their fault count, and breadth first within each count. So the count need not be
//! part of a state, each state is visited once, and the first trace to a violation has the fewest faults.

use chronik_types::SortedMap;
use foldhash::fast::FixedState;
use indexmap::IndexMap;

use crate::model::{Kind, Model, ModelState, Step};
use crate::properties::{self, Violation};

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
pub struct Bounds<'a> {
    pub faults: u8,
    /// The kinds of fault to inject. Empty means all kinds.
    pub kinds: &'a [Kind],
    pub writes: u8,
}

/// The result of a search.
pub struct Outcome {
    pub states: usize,
    /// The first trace to each kind of violation.
    pub violations: SortedMap<Violation, Vec<Step>>,
}

struct Search<'a> {
    model: &'a mut Model,
    /// Each state, with the index of the state and the step that first led to it.
    seen: IndexMap<ModelState, Option<(u32, Step)>, FixedState>,
    violations: SortedMap<Violation, Vec<Step>>,
    steps: Vec<Step>,
}

/// Searches until all states within the bounds are visited, or the `wanted` violation is found.
pub fn run(
    model: &mut Model,
    Bounds { faults, kinds, .. }: Bounds<'_>,
    wanted: Option<Violation>,
) -> Outcome {
    let seen = IndexMap::from_iter([(model.initial, None)]);
    let mut search = Search { model, seen, violations: SortedMap::new(), steps: Vec::new() };
    let mut next = 0;
    for used in 0..=faults {
        let first = next;
        while let Some((state, _)) = search.seen.get_index(next) {
            if let Err(violation) = properties::check_waiting(search.model, state) {
                search.report(violation, next, None);
            }
            search.expand(next, Model::free_steps);
            next += 1;
            if wanted.is_some_and(|wanted| search.violations.contains_key(&wanted)) {
                return Outcome { states: next, violations: search.violations };
            }
        }
        if used < faults {
            let steps_of = |model: &Model, state: &ModelState, steps: &mut Vec<Step>| {
                model.faults(state, steps);
                steps.retain(|step| kinds.is_empty() || kinds.contains(&step.kind()));
            };
            (first..next).for_each(|at| search.expand(at, steps_of));
        }
    }
    Outcome { states: next, violations: search.violations }
}

impl Search<'_> {
    fn expand(&mut self, at: usize, steps_of: impl Fn(&Model, &ModelState, &mut Vec<Step>)) {
        let state = *self.seen.get_index(at).expect("it was seen").0;
        let mut steps = std::mem::take(&mut self.steps);
        steps_of(self.model, &state, &mut steps);
        for step in steps.drain(..) {
            match self.model.next(state, step) {
                Ok(next) if next == state => {}
                Ok(next) => drop(self.seen.entry(next).or_insert(Some((at as u32, step)))),
                Err(violation) => self.report(violation, at, Some(step)),
            }
        }
        self.steps = steps;
    }

    fn report(&mut self, violation: Violation, at: usize, last: Option<Step>) {
        self.violations.entry(violation).or_insert_with(|| {
            let back = std::iter::successors(self.seen[at], |(before, _)| self.seen[*before as usize]);
            let mut trace: Vec<Step> = last.into_iter().chain(back.map(|(_, step)| step)).collect();
            trace.reverse();
            trace
        });
    }
}
