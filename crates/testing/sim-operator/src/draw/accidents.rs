//! The accidents that some runs have between their rounds: an undelete, or a recovery from a backup.

use super::{Draw, Values};
use crate::operator::{FOLLOWING_TIME, Focus, Operator};

/// Settings that only the backup has. They must not take effect before the recovery is confirmed.
const STALE: [&str; 4] = [
    "retention.ms=8000",
    "retention.bytes=3000",
    "cleanup.policy=compact,delete",
    "chronik.table.retention.ms=8000",
];

impl Draw {
    /// Returns the step of this seed's accident, if it has one.
    fn accident(&self, operator: &Operator) -> Option<&'static str> {
        if self.focus != Focus::All || !operator.site.has_room() {
            return None;
        }
        match self.seed % 10 {
            1 => Some("restore"),
            2 | 8 => Some("recover"),
            5 => Some("undelete"),
            7 if operator.layout.brokers().len() > 1 => Some("recover without {broker}"),
            _ => None,
        }
    }

    /// Ends a round with an undelete or a backup, if this seed has one. Returns whether it did.
    pub(super) fn begin_accident(&mut self, operator: &Operator) -> bool {
        let Some(accident) = self.accident(operator) else { return false };
        let topic = &self.topics[0];
        if accident == "undelete" {
            self.due.push_back(format!("undelete {topic}"));
            return true;
        }
        let stale = self.dice.pick(&STALE);
        let (key, _) = stale.split_once('=').expect("a setting has a value");
        let [set, unset] = [format!("--set {stale}"), format!("--unset {key}")]
            .map(|option| format!("chronik topic alter {topic} {option}"));
        self.due.push_back("check".to_owned());
        if self.dice.chance(50) {
            self.due.extend([set, "backup".to_owned(), unset]);
        } else {
            self.due.push_back("backup".to_owned());
        }
        true
    }

    /// Schedules a backup of the standby that the applications are about to move to, if this seed has an accident.
    pub(super) fn back_up_standby(&mut self, operator: &Operator, name: &str) {
        if self.accident(operator).is_some() {
            // Without the wait, the backup could have settings that the check has just undone at the source.
            let wait = format!("wait {}", FOLLOWING_TIME.as_millis());
            self.due.extend(["check".to_owned(), wait, format!("at {name} backup")]);
        }
    }

    /// Schedules the recovery from the backup, if one was taken.
    pub(super) fn end_accident(&mut self, operator: &Operator) {
        if let Some(accident) = self.accident(operator)
            && operator.backup.is_some()
        {
            let step = self.fill(operator, accident, &mut Values::new());
            self.due.extend(step);
        }
    }
}
