//! Where reading starts: `--from beginning`, `end`, an offset, N records before the end, or a time.

use std::str::FromStr;

use chronik_types::Millis;

use super::last::starts_of_last;
use crate::committed::Offsets;
use crate::text::{is_number, time};
use crate::{At, Client, Error, Isolation, Topic};

/// The argument of `--from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum From {
    Beginning,
    End,
    Offset(i64),
    /// This many offsets before the end of each partition.
    BeforeEnd(i64),
    /// The first of the last this many records of each partition. Finding it needs Read on the topic.
    Last(i64),
    /// The first record with a timestamp at or after this time.
    Time(Millis),
}

impl FromStr for From {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |digits: &str| is_number(digits).then(|| digits.parse::<i64>().ok()).flatten();
        match text {
            "beginning" | "earliest" => return Ok(From::Beginning),
            "end" | "latest" => return Ok(From::End),
            _ => {}
        }
        if let Some(back) = text.strip_prefix('-').and_then(number) {
            return Ok(From::Last(back));
        }
        if let Some(offset) = number(text) {
            return Ok(From::Offset(offset));
        }
        time::moment(text).map(From::Time).map_err(|_| {
            "write beginning, end, an offset, -N (the last N records), or a time: 2026-03-01T12:00, -1h, @MILLISECONDS"
                .into()
        })
    }
}

/// The read position in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub partition: i32,
    pub next: i64,
    /// The offset at which reading stops, unless new records are followed.
    pub end: i64,
}

/// The range to read from each partition.
pub struct Span<'a> {
    pub from: From,
    /// Where to stop, if before the current end offset.
    pub until: Option<From>,
    /// The group's committed offsets, which take precedence over `from`. Empty if there is no group.
    pub committed: &'a Offsets,
}

/// Resolves `span` to a start and end offset for each partition.
///
/// # Errors
/// A partition does not exist, or its leader cannot be reached or refuses the request.
pub fn positions(
    client: &mut Client,
    topic: &Topic,
    partitions: &[i32],
    span: &Span<'_>,
    isolation: Isolation,
) -> Result<Vec<Position>, Error> {
    let ends = client.offsets(topic, partitions, At::End, isolation)?;
    let firsts = client.offsets(topic, partitions, At::Beginning, isolation)?;
    let mut positions: Vec<Position> = ends
        .iter()
        .zip(&firsts)
        .map(|(end, first)| Position {
            partition: first.partition,
            next: first.offset.unwrap_or(0),
            end: end.offset.unwrap_or(0),
        })
        .collect();
    let mut find = |place: From| -> Result<Vec<i64>, Error> {
        let each = positions.iter();
        Ok(match place {
            From::Beginning => each.map(|position| position.next).collect(),
            From::End => each.map(|position| position.end).collect(),
            From::Offset(offset) => vec![offset; positions.len()],
            From::BeforeEnd(back) => {
                each.map(|position| position.end.saturating_sub(back).max(position.next)).collect()
            }
            From::Last(count) => starts_of_last(client, topic, &positions, count, isolation)?,
            From::Time(time) => {
                // In a request, negative times stand for places such as the end.
                let found = client.offsets(topic, partitions, At::Timestamp(time.0.max(0)), isolation)?;
                each.zip(found).map(|(position, found)| found.offset.unwrap_or(position.end)).collect()
            }
        })
    };
    let from = find(span.from)?;
    let until = span.until.map(&mut find).transpose()?;
    for (index, position) in positions.iter_mut().enumerate() {
        let committed = span.committed.get(&(topic.name.clone(), position.partition));
        // The committed offset may be below the log start offset, if retention has deleted records since.
        let goes_on = committed.map(|committed| committed.offset.max(position.next));
        position.next = goes_on.unwrap_or(from[index]);
        position.end = until.as_ref().map_or(position.end, |until| until[index].min(position.end));
    }
    Ok(positions)
}

#[cfg(test)]
mod tests {
    use chronik_types::Millis;

    use super::From;

    #[test]
    fn places_are_read_as_people_write_them() {
        for (text, from) in [
            ("beginning", From::Beginning),
            ("latest", From::End),
            ("0", From::Offset(0)),
            ("5000000000", From::Offset(5_000_000_000)),
            ("-10", From::Last(10)),
            ("@1772323200000", From::Time(Millis(1_772_323_200_000))),
            ("2026-03-01", From::Time(Millis(1_772_323_200_000))),
        ] {
            assert_eq!(text.parse(), Ok(from), "{text}");
        }
        for bad in ["", "start", "-", "@", "--1", "-+1", "1.5"] {
            assert!(bad.parse::<From>().is_err(), "{bad}");
        }
    }
}
