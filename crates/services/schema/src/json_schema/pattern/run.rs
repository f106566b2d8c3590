//! The backtracking matcher. Its stack is on the heap, and grows by at most one entry for a step of the budget.

use super::*;
use crate::json_schema::budget::VISIT;

const UNSET: usize = usize::MAX;

pub(super) fn is_match(pattern: &Pattern, text: &str, budget: &mut Budget) -> Result<bool, Exhausted> {
    budget.spend(VISIT + pattern.slots / 4)?;
    let mut matcher = Matcher { text, budget, slots: vec![UNSET; pattern.slots], stack: Vec::new() };
    let is_anchored = matches!(pattern.program.first(), Some(Step::Assert(Anchor::Start)));
    for start in (0..=if is_anchored { 0 } else { text.len() }).filter(|start| text.is_char_boundary(*start))
    {
        if matcher.run(&pattern.program, start, None)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

#[derive(Clone, Copy)]
struct MatchState {
    /// The index of the next step.
    step: usize,
    /// The position in the text.
    at: usize,
}

/// What to do when a path has failed.
enum Undo {
    Resume(MatchState),
    /// Resumes in the body of the lazy `Loop` at this step.
    Round(MatchState),
    /// Resumes one character earlier, down to the position `floor`.
    GiveBack {
        state: MatchState,
        floor: usize,
    },
    Restore {
        slot: usize,
        value: usize,
    },
}

struct Matcher<'a> {
    text: &'a str,
    budget: &'a mut Budget,
    slots: Vec<usize>,
    stack: Vec<Undo>,
}

impl Matcher<'_> {
    /// Returns where a match from `start` ends. With `end`, it must end there.
    fn run(
        &mut self,
        program: &[Step],
        start: usize,
        end: Option<usize>,
    ) -> Result<Option<usize>, Exhausted> {
        let base = self.stack.len();
        let mut state = MatchState { step: 0, at: start };
        loop {
            self.budget.spend(4)?;
            let next = if state.step < program.len() {
                self.step(program, state)?
            } else if end.is_none_or(|end| end == state.at) {
                self.stack.truncate(base);
                return Ok(Some(state.at));
            } else {
                None
            };
            let Some(next) = next.or_else(|| self.backtrack(program, base)) else { return Ok(None) };
            state = next;
        }
    }

    fn backtrack(&mut self, program: &[Step], base: usize) -> Option<MatchState> {
        while self.stack.len() > base {
            match self.stack.pop()? {
                Undo::Restore { slot, value } => self.slots[slot] = value,
                Undo::Resume(state) => return Some(state),
                Undo::Round(state) => return Some(self.begin_round(program, state)),
                Undo::GiveBack { state: MatchState { step, at }, floor } => {
                    let state = MatchState { step, at: self.text.floor_char_boundary(at - 1) };
                    if state.at > floor {
                        self.stack.push(Undo::GiveBack { state, floor });
                    }
                    return Some(state);
                }
            }
        }
        None
    }

    fn set(&mut self, slot: usize, value: usize) {
        let value = std::mem::replace(&mut self.slots[slot], value);
        self.stack.push(Undo::Restore { slot, value });
    }

    fn begin_round(&mut self, program: &[Step], MatchState { step, at }: MatchState) -> MatchState {
        if let Step::Loop { slot, .. } = program[step] {
            self.set(slot, self.slots[slot].wrapping_add(1));
            self.set(slot + 1, at);
        }
        MatchState { step: step + 1, at }
    }

    /// Returns the next state, or `None` if the step fails.
    fn step(
        &mut self,
        program: &[Step],
        MatchState { step, at }: MatchState,
    ) -> Result<Option<MatchState>, Exhausted> {
        let rest = &self.text[at..];
        let end = match program[step] {
            Step::Char(expected) => rest.starts_with(expected).then(|| at + expected.len_utf8()),
            Step::Run { ref class, min, max } => self.take_run(class, min, max, MatchState { step, at })?,
            Step::Assert(anchor) => self.is_at(anchor, at).then_some(at),
            Step::Fork(distance) => {
                self.stack.push(Undo::Resume(MatchState { step: step + distance, at }));
                Some(at)
            }
            Step::Jump(distance) => return Ok(Some(MatchState { step: step + distance, at })),
            Step::Again(distance) => return Ok(Some(MatchState { step: step - distance, at })),
            Step::Save(slot) => {
                self.set(slot, at);
                Some(at)
            }
            Step::Repeated(slot) => {
                let captured = self.text.get(self.slots[slot]..self.slots[slot + 1]).unwrap_or_default();
                self.budget.spend_on(captured)?;
                rest.starts_with(captured).then(|| at + captured.len())
            }
            Step::Enter(slot) => {
                self.set(slot, 0);
                self.set(slot + 1, UNSET);
                Some(at)
            }
            Step::Loop { slot, min, max, is_lazy, length } => {
                self.budget.spend(VISIT)?;
                let exit = MatchState { step: step + length + 1, at };
                match self.slots[slot] {
                    rounds if rounds < min => {}
                    // Also exit after a round that consumed no input, which would otherwise repeat for ever.
                    rounds if rounds >= max || self.slots[slot + 1] == at => return Ok(Some(exit)),
                    _ if is_lazy => {
                        self.stack.push(Undo::Round(MatchState { step, at }));
                        return Ok(Some(exit));
                    }
                    _ => self.stack.push(Undo::Resume(exit)),
                }
                return Ok(Some(self.begin_round(program, MatchState { step, at })));
            }
            Step::Inner { kind, length } => {
                let end = self.inner(kind, &program[step + 1..][..length], at)?;
                return Ok(end.map(|end| MatchState { step: step + length + 1, at: end }));
            }
        };
        Ok(end.map(|end| MatchState { step: step + 1, at: end }))
    }

    fn take_run(
        &mut self,
        class: &Class,
        min: usize,
        max: usize,
        MatchState { step, at }: MatchState,
    ) -> Result<Option<usize>, Exhausted> {
        let cost = 2 + (class.ranges.len() / 8).min(4) + 2 * class.tables.len();
        let mut count = 0;
        let mut floor = at;
        let mut end = at;
        for next in self.text[at..].chars().take(max) {
            self.budget.spend(cost)?;
            if !class.contains(next) {
                break;
            }
            count += 1;
            end += next.len_utf8();
            floor = if count <= min { end } else { floor };
        }
        if count > min {
            self.stack.push(Undo::GiveBack { state: MatchState { step: step + 1, at: end }, floor });
        }
        Ok((count >= min).then_some(end))
    }

    fn inner(&mut self, kind: Inner, body: &[Step], at: usize) -> Result<Option<usize>, Exhausted> {
        Ok(match kind {
            Inner::Atomic => self.run(body, at, None)?,
            Inner::Ahead(expected) => (self.run(body, at, None)?.is_some() == expected).then_some(at),
            Inner::Behind(expected) => {
                self.budget.spend(body.len())?;
                let text = self.text;
                let starts = [at].into_iter().chain(text[..at].char_indices().rev().map(|(start, _)| start));
                let mut is_found = false;
                for start in starts.take(body.iter().map(longest).fold(1, usize::saturating_add)) {
                    is_found = self.run(body, start, Some(at))?.is_some();
                    if is_found {
                        break;
                    }
                }
                (is_found == expected).then_some(at)
            }
        })
    }

    fn is_at(&self, anchor: Anchor, at: usize) -> bool {
        let (before, after) = self.text.as_bytes().split_at(at);
        let is_word =
            |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        let is_line_end = |byte: Option<&u8>| matches!(byte, None | Some(b'\n' | b'\r'));
        match anchor {
            Anchor::Start => before.is_empty(),
            Anchor::End => after.is_empty(),
            Anchor::LineStart => is_line_end(before.last()),
            Anchor::LineEnd => is_line_end(after.first()),
            Anchor::WordBoundary(expected) => (is_word(before.last()) != is_word(after.first())) == expected,
        }
    }
}

/// Returns the most characters that a step can take.
fn longest(step: &Step) -> usize {
    match step {
        Step::Char(_) => 1,
        Step::Run { max, .. } => *max,
        Step::Loop { max: 2.., .. } | Step::Repeated(_) => usize::MAX,
        _ => 0,
    }
}
