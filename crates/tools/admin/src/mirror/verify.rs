//! Compares this cluster with a mirror's source, including state that is not mirrored
//! (docs/operate/mirroring.md#verifying).
//!
//! In each call, a broker compares one [`StateKind`]. Only group offsets are compared by this module itself. Several
//! calls run concurrently, so that their round trips to the source overlap.

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_calls::CompareMirrorState;
use chronik_calls::mirror::{Comparison, Difference, Impact, SharedRange, SourceGroup, Verdict};
use chronik_config::{Exclusion, StateKind, matches_pattern};
use chronik_types::{SortedMap, SortedSet};

use super::{GroupStatus, Mirror, MirrorState, names};
use crate::group::{self, share};
use crate::text::{counted, joined};
use crate::{Client, Error, platform};

/// The most topics whose logs or settings one call compares.
const TOPICS_MAX: usize = 100;
/// The most calls at a time.
const STATE_CALLS_MAX: usize = 8;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The most blocking differences that the error of a refused cut-over lists.
const LISTED_MAX: usize = 20;

/// What to verify.
#[derive(Clone, Debug, Default)]
pub struct Verify {
    /// Topic names and patterns. If there are any, only these topics are compared, with the state that a cut-over moves
    /// along with them.
    pub topics: Vec<String>,
    /// The items to exclude, in addition to the exclusions in the mirror's settings.
    pub exclusions: Vec<Exclusion>,
    /// How long to wait for the mirror to copy what is missing.
    pub wait: Duration,
}

/// What a verification has found.
#[derive(Default)]
pub struct Verified {
    /// The result for each kind that was compared. A kind that is excluded as a whole has no entry.
    pub kinds: SortedMap<StateKind, Comparison>,
    exclusions: Vec<Exclusion>,
    is_cutover: bool,
}

/// Whether a difference fails the verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Significance {
    Note,
    Excluded,
    Blocks,
}

/// A difference, with its kind and whether it fails the verification.
pub struct Judged<'a> {
    pub kind: StateKind,
    pub significance: Significance,
    pub difference: &'a Difference,
}

impl Judged<'_> {
    /// Returns the item in the form that `--exclude` takes.
    pub fn item(&self) -> String {
        let Difference { name, part, .. } = self.difference;
        format!("{}:{name}{}{part}", self.kind, if part.is_empty() { "" } else { "/" })
    }
}

impl Verified {
    /// Returns all differences, with the blocking ones last.
    pub fn differences(&self) -> Vec<Judged<'_>> {
        let mut all = Vec::new();
        for (&kind, comparison) in &self.kinds {
            all.extend(comparison.differences.iter().map(|difference| {
                let significance = match difference.impact {
                    _ if self.is_excluded(kind, &difference.name, &difference.part) => Significance::Excluded,
                    Impact::Nothing => Significance::Note,
                    Impact::Shutdown if self.is_cutover => Significance::Note,
                    Impact::Shutdown | Impact::Cutover => Significance::Blocks,
                };
                Judged { kind, significance, difference }
            }));
        }
        all.sort_by_key(|one| one.significance);
        all
    }

    /// Returns the differences that block.
    pub fn obstacles(&self) -> Vec<Judged<'_>> {
        self.differences().into_iter().filter(|one| one.significance == Significance::Blocks).collect()
    }

    /// Returns the offsets that both clusters have, in the partitions that are not excluded.
    pub fn ranges(&self) -> Vec<SharedRange> {
        let is_due = |one: &&SharedRange| {
            one.from < one.to && !self.is_excluded(StateKind::Records, &one.topic, &one.partition.to_string())
        };
        self.kinds.values().flat_map(|one| &one.ranges).filter(is_due).cloned().collect()
    }

    fn is_excluded(&self, kind: StateKind, name: &str, part: &str) -> bool {
        self.exclusions.iter().any(|one| {
            // The `part` of a group's difference is a topic, so excluding that topic also excludes the difference.
            one.covers(kind, name, part)
                || kind == StateKind::Group && !part.is_empty() && one.covers(StateKind::Topic, part, "")
        })
    }
}

impl Mirror {
    /// Compares the clusters. While there is a blocking difference that the mirror may still resolve, retries for up to
    /// `verify.wait`. Also reloads `self`, so that it includes the topics that were started in the meantime.
    ///
    /// # Errors
    /// The source or this cluster cannot be reached, or the user is not authorized in this cluster.
    pub fn verify(&mut self, client: &mut Client, verify: &Verify) -> Result<Verified> {
        self.verify_within(client, verify, false)
    }

    /// Like [`Mirror::verify`], for what a cut-over moves: the read-only topics, and all that match the patterns.
    ///
    /// # Errors
    /// As [`Mirror::verify`], or the cut-over would leave something behind that is not excluded.
    pub fn verify_cutover(&mut self, client: &mut Client, verify: &Verify) -> Result<Verified> {
        let verified = self.verify_within(client, verify, true)?;
        let obstacles = verified.obstacles();
        if obstacles.is_empty() {
            return Ok(verified);
        }
        let line = |one: &Judged<'_>| {
            format!("{} ({}): {}", one.item(), one.difference.verdict, one.difference.text)
        };
        bail!(
            "nothing has moved, because of {}:\n  {}\nFix each, or exclude it, as in --exclude '{}'. `chronik mirror \
             verify {}` lists all",
            counted(obstacles.len(), "difference"),
            joined(obstacles.iter().take(LISTED_MAX).map(line), "\n  "),
            obstacles[0].item(),
            self.name()
        )
    }

    fn verify_within(&mut self, client: &mut Client, verify: &Verify, is_cutover: bool) -> Result<Verified> {
        let deadline = platform::elapsed() + verify.wait;
        loop {
            self.ensure_visible()?;
            let verified = self.verify_once(client, verify, is_cutover)?;
            if verified.kinds.is_empty() {
                return Ok(verified);
            }
            let before = std::mem::replace(self, Mirror::named(client, self.name(), &verify.topics)?);
            // If a topic was started during the comparison, it is no longer missing but was not compared either, so
            // compare again.
            let is_current =
                self.topics.iter().map(|one| one.topic.id).eq(before.topics.iter().map(|one| one.topic.id));
            let may_heal = verified.obstacles().iter().any(|one| one.kind.moves_with_topics());
            if is_current && (!may_heal || platform::elapsed() >= deadline) {
                return Ok(verified);
            }
            if platform::elapsed() >= deadline + client.timeout() {
                bail!("the mirror's topics keep changing; name some with --topic");
            }
            client.sleep(RETRY_PAUSE);
        }
    }

    fn verify_once(&self, client: &mut Client, verify: &Verify, is_cutover: bool) -> Result<Verified> {
        let exclusions = [&verify.exclusions[..], &self.config.exclusions].concat();
        let is_whole = verify.topics.is_empty() && !is_cutover;
        let own = names(&self.topics_in(&|state| state.is_read_only() || !is_cutover));
        let is_copying = !self.topics_in(&MirrorState::is_read_only).is_empty();
        let mut kinds = SortedMap::new();
        let mut calls = Vec::new();
        for (kind, _) in StateKind::ALL {
            if !is_whole && !kind.moves_with_topics() || exclusions.iter().any(|one| one.covers_all(kind)) {
                continue;
            }
            let scopes = match kind {
                StateKind::Records | StateKind::TopicSetting => {
                    own.chunks(TOPICS_MAX).map(|part| Some(part.to_vec())).collect()
                }
                _ if is_whole => vec![None],
                StateKind::Topic if verify.topics.is_empty() => {
                    vec![Some([&own[..], &self.config.topics].concat())]
                }
                StateKind::Topic => vec![Some(verify.topics.clone())],
                _ => vec![Some(own.clone())],
            };
            kinds.insert(kind, Comparison::default());
            calls.extend(scopes.into_iter().map(|topics| {
                (
                    kind,
                    CompareMirrorState {
                        mirror: self.name().to_owned(),
                        kind: kind.to_string(),
                        topics,
                        is_cutover,
                    },
                )
            }));
        }
        // Compare groups only after records. A mirrored group offset is capped at the copy's end offset, and comparing
        // the records gives the copy time to catch up.
        let stages = calls.chunk_by(|_, (kind, _)| *kind != StateKind::Group);
        for some in stages.flat_map(|stage| stage.chunks(STATE_CALLS_MAX)) {
            let (of, calls): (Vec<_>, Vec<_>) = some.iter().cloned().unzip();
            for (kind, found) in of.into_iter().zip(client.ask_mirror_together(&calls)) {
                kinds.entry(kind).or_default().merge(found?);
            }
        }
        // The groups that have offsets only in topics that are not being compared. Their settings are ignored.
        let mut unrelated = SortedSet::new();
        for (&kind, found) in &mut kinds {
            let others = found.groups.extract_if(.., |one| !is_whole && one.offsets.is_empty());
            unrelated.extend(others.filter(|one| one.has_offsets).map(|one| one.name));
            found.differences.retain(|one| kind != StateKind::GroupSetting || !unrelated.contains(&one.name));
            self.compare_groups(client, found, is_cutover)?;
            // Until the cut-over, applications are expected to use the source, so an `InUse` verdict does not block.
            for one in found.differences.iter_mut().filter(|one| one.verdict == Verdict::InUse && is_copying)
            {
                one.impact = Impact::Nothing;
            }
        }
        Ok(Verified { kinds, exclusions, is_cutover })
    }

    fn compare_groups(&self, client: &mut Client, found: &mut Comparison, is_cutover: bool) -> Result<()> {
        if found.groups.is_empty() {
            return Ok(());
        }
        let statuses: SortedMap<String, GroupStatus> =
            self.progress(client)?.groups.into_iter().map(|one| (one.group.clone(), one)).collect();
        for there in std::mem::take(&mut found.groups) {
            let name = &there.name;
            found.compared += 1;
            if there.has_members {
                found.add(Verdict::InUse, name, "", "it has members at the source");
            }
            let here = match offsets(client, &there) {
                Ok(here) => here,
                Err(error) => {
                    found.add(Verdict::NotChecked, name, "", error);
                    continue;
                }
            };
            let has_moved = statuses.get(name).map(|status| status.has_moved);
            let follows = has_moved == Some(false);
            if follows && there.finished > 0 && !there.has_members {
                let count = counted(there.finished as usize, "offset");
                let text = format!(
                    "{count} after its start offset are finished at the source, and would be delivered again"
                );
                found.add(Verdict::Differs, name, "(finished)", text);
            }
            // A lagging offset does no harm here: the latest offsets are copied at the cut-over, or when the group's
            // first member joins here.
            if follows && !here.is_empty() && (is_cutover || there.has_members) {
                continue;
            }
            let is_chosen = self.config.groups.iter().any(|pattern| matches_pattern(pattern, name));
            let (impact, why) = match has_moved {
                _ if !is_chosen => (Impact::Shutdown, "; --groups does not match it"),
                Some(true) => (Impact::Cutover, "; it was used here, and no longer follows"),
                _ => (Impact::Cutover, ""),
            };
            let differs = |(at, offset): &(&(String, i32), &i64)| {
                here.get(*at).is_none_or(|own| own < *offset || follows && own > *offset)
            };
            let mut differing: Vec<_> = there.offsets.iter().filter(differs).collect();
            differing.dedup_by_key(|((topic, _), _)| topic.clone());
            for (at, offset) in differing {
                let own = here.get(at).map(ToString::to_string);
                let difference = found.add_values(name, &at.0, &offset.to_string(), own.as_deref());
                difference.text = format!("its offset in partition {} is {}{why}", at.1, difference.text);
                difference.impact = impact;
            }
            if !follows {
                self.report_ahead(client, &there, &here, found);
            }
        }
        Ok(())
    }

    /// For a group whose offsets are no longer mirrored, reports the topics in which its offset in this cluster is
    /// ahead of the source's. That is expected if the group has moved. If its members are still at the source, another
    /// application has used the group id in this cluster.
    fn report_ahead(
        &self,
        client: &mut Client,
        there: &SourceGroup,
        here: &SortedMap<(String, i32), i64>,
        found: &mut Comparison,
    ) {
        let name = &there.name;
        let is_copy = |topic: &String| {
            self.topics.iter().any(|one| one.topic.name == *topic && one.of.state.is_read_only())
        };
        let mut ahead: Vec<_> =
            there.offsets.iter().filter(|(at, offset)| here.get(*at) > Some(*offset)).collect();
        ahead.dedup_by_key(|((topic, _), _)| topic.clone());
        ahead.retain(|((topic, _), _)| is_copy(topic));
        if ahead.is_empty() || group::describe(client, name).is_ok_and(|own| !own.members.is_empty()) {
            return;
        }
        for (at, offset) in ahead {
            let text = format!(
                "its offset in partition {} is {offset} at the source, {} here; if the group only ran here as a test, \
                 it would skip the records in between. `chronik group delete {name}` makes it follow the source again, \
                 but drops all its offsets here, in other topics too",
                at.1, here[at]
            );
            found.add(Verdict::Differs, name, &at.0, text).impact =
                if there.has_members { Impact::Cutover } else { Impact::Nothing };
        }
    }
}

/// Reads the offsets that a group of the source has in this cluster.
fn offsets(client: &mut Client, of: &SourceGroup) -> Result<SortedMap<(String, i32), i64>, Error> {
    Ok(if of.offsets.is_empty() {
        SortedMap::new()
    } else if of.is_share {
        share::starts(client, &of.name, None)?
            .into_iter()
            .filter_map(|(at, one)| Some((at, one.offset?)))
            .collect()
    } else {
        let committed = client.retry(|client| group::committed(client, &of.name))?;
        committed.into_iter().map(|(at, one)| (at, one.offset)).collect()
    })
}
