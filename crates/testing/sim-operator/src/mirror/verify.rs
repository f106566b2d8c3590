//! The operator runs `mirror verify` before and after a cut-over. Two kinds of difference are accepted, and excluded by
//! name: items that docs/operate/mirroring.md says are not copied, and records that the copy has compacted under a
//! former policy. Any other difference is a violation.

use anyhow::{Context, Result, ensure};

use super::moves::PROMISED;
use super::{Mirror, text};
use crate::operator::Operator;
use crate::site::User;

impl Operator {
    /// Runs `mirror verify`, and returns the `--exclude` options for the differences that are acceptable.
    pub(super) fn verify(&mut self, copy: &mut Operator, mirror: &Mirror, options: &str) -> Result<String> {
        let line = format!("mirror verify {} --wait 0s{options}", self.name);
        copy.site.note(&format!("> at {} chronik {line}", copy.name));
        let outcome = copy.command(User::Admin, &line);
        let printed = outcome.json();
        let differences = printed["differences"]
            .as_array()
            .with_context(|| format!("a guide fails: `{line}`: {:?}", outcome.result))?;
        let mut excluded = Vec::new();
        for item in differences.iter().filter(|item| item["state"] == "blocks") {
            let [kind, name, part] = ["kind", "name", "part"].map(|field| text(&item[field]));
            let stays = match kind {
                "topic" | "schema" => false,
                // A mirror does not copy tables.
                "table" => true,
                "records" => match text(&item["text"]).strip_prefix("first at offset ").map(str::parse) {
                    Some(Ok(offset)) => self.was_compacted_at(copy, name, part.parse()?, offset)?,
                    // A blind mirror (one with few rights at its source) cannot fence the source. So if the copy is
                    // empty, the command cannot prove that the source received no further records.
                    _ if mirror.is_blind && text(&item["text"]).contains("the log here is empty") => true,
                    // The records cannot be compared if the copy has since deleted a key with a tombstone.
                    _ => item["verdict"] == "not checked" && text(&item["text"]).contains("tombstones"),
                },
                _ if item["verdict"] == "not checked" => mirror.is_blind,
                "topic-setting" => !PROMISED.contains(&part),
                // For a share group only the start offset is copied, not the finished records beyond it.
                "group" => part == "(finished)" || self.is_beyond_end(part, text(&item["text"]))?,
                _ => ["acl", "user", "token", "quota", "client-metrics"].contains(&kind),
            };
            ensure!(stays, "stays behind: {item}");
            let slash = if part.is_empty() { "" } else { "/" };
            excluded.push(format!(" --exclude {kind}:{name}{slash}{part}"));
        }
        Ok(excluded.concat())
    }

    /// Whether a difference is about a committed offset whose records or partition a recovery has taken from `topic`.
    fn is_beyond_end(&mut self, topic: &str, difference: &str) -> Result<bool> {
        let ["its", "offset", "in", "partition", index, "is", offset, ..] =
            difference.split(' ').collect::<Vec<_>>()[..]
        else {
            return Ok(false);
        };
        let offset: i64 = offset.parse()?;
        Ok(self.read(topic)?.1.get(index.parse::<usize>()?).is_none_or(|log| offset > log.end))
    }
}
