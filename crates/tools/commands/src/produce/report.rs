//! Says which lines of the input are stored after `chronik produce` has failed.
//!
//! Partitions fail on their own, so the stored lines need not be the first ones.

use chronik_admin::records::Receipt;
use chronik_admin::text::joined;

/// Describes every line as stored, not stored or unknown.
pub fn describe(receipt: &Receipt) -> String {
    let [mut not_stored, unknown] = [&receipt.not_stored, &receipt.unknown].map(|lines| ranges(lines));
    let mut failed = [&not_stored[..], &unknown[..]].concat();
    failed.sort_unstable();
    let unsent = receipt.last_sent + 1;
    let mut stored = Vec::new();
    let mut next = 1;
    for (first, last) in failed.into_iter().chain([(unsent, unsent)]) {
        if next < first {
            stored.push((next, first - 1));
        }
        next = last + 1;
    }
    let rest = not_stored.pop_if(|(_, last)| *last + 1 == unsent).map_or(unsent, |(first, _)| first);
    not_stored.push((rest, u64::MAX));
    let parts = [("stored", stored), ("unknown whether stored", unknown), ("not stored", not_stored)];
    let parts = parts.into_iter().filter(|(_, lines)| !lines.is_empty());
    joined(
        parts.map(|(state, lines)| format!("{state}: lines {}", joined(lines.into_iter().map(text), ", "))),
        "; ",
    )
}

/// Returns the first and last line of each run of consecutive lines.
fn ranges(lines: &[u64]) -> Vec<(u64, u64)> {
    let mut sorted = lines.to_vec();
    sorted.sort_unstable();
    sorted.chunk_by(|one, next| one + 1 == *next).map(|run| (run[0], run[run.len() - 1])).collect()
}

fn text((first, last): (u64, u64)) -> String {
    match last {
        u64::MAX => format!("{first} to the end"),
        _ if last == first => first.to_string(),
        _ => format!("{first}-{last}"),
    }
}

#[cfg(test)]
mod tests {
    use super::{Receipt, describe};

    #[test]
    fn every_line_is_accounted_for() {
        let receipt = Receipt { last_sent: 10, not_stored: vec![10, 4, 9], unknown: vec![6, 7] };
        assert_eq!(
            describe(&receipt),
            "stored: lines 1-3, 5, 8; unknown whether stored: lines 6-7; not stored: lines 4, 9 to the end"
        );
        let receipt = Receipt { last_sent: 3, ..Receipt::default() };
        assert_eq!(describe(&receipt), "stored: lines 1-3; not stored: lines 4 to the end");
    }
}
