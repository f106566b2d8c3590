//! Offsets by partition: `recovery-point-offset-checkpoint`, `log-start-offset-checkpoint`,
//! `replication-offset-checkpoint`; Kafka's `OffsetCheckpointFile`. Lines are `topic partition offset`.

use std::borrow::Borrow;
use std::fmt::Write;

use chronik_types::{Name, Offset, PartitionIndex, PartitionMap, TopicPartition};

/// One of the files in which a log directory lists an offset for each log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckpointFile {
    /// `recovery-point-offset-checkpoint`.
    RecoveryPoints,
    /// `log-start-offset-checkpoint`.
    StartOffsets,
    /// `replication-offset-checkpoint`.
    HighWatermarks,
    /// `cleaner-offset-checkpoint`: the first dirty offsets.
    CleanedTo,
}

/// The content for a [`CheckpointFile`], to be written by [`crate::LogDir::write_checkpoint`].
#[derive(Debug)]
pub struct CheckpointText {
    pub(crate) file: CheckpointFile,
    pub(crate) text: String,
}

impl CheckpointFile {
    /// Formats the file's content.
    pub fn text<N: Borrow<TopicPartition>>(
        self,
        offsets: impl IntoIterator<Item = (N, Offset)>,
    ) -> CheckpointText {
        CheckpointText { file: self, text: format(offsets) }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            CheckpointFile::RecoveryPoints => "recovery-point-offset-checkpoint",
            CheckpointFile::StartOffsets => "log-start-offset-checkpoint",
            CheckpointFile::HighWatermarks => "replication-offset-checkpoint",
            CheckpointFile::CleanedTo => "cleaner-offset-checkpoint",
        }
    }
}

pub(crate) fn parse(text: &str) -> Result<PartitionMap<TopicPartition, Offset>, String> {
    let mut offsets = PartitionMap::default();
    let mut name = TopicPartition { topic: Name::default(), partition: PartitionIndex(0) };
    for line in super::lines(text)? {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [topic, partition, offset] = fields[..] else { return Err(format!("malformed line {line:?}")) };
        if *name.topic != *topic {
            name.topic = topic.into();
        }
        name.partition = PartitionIndex(super::number(partition)?);
        offsets.insert(&name, Offset(super::number(offset)?));
    }
    Ok(offsets)
}

fn format<N: Borrow<TopicPartition>>(offsets: impl IntoIterator<Item = (N, Offset)>) -> String {
    let mut lines = String::new();
    let mut count = 0;
    for (name, offset) in offsets {
        let name = name.borrow();
        let _ = writeln!(lines, "{} {} {offset}", name.topic, name.partition);
        count += 1;
    }
    lines.insert_str(0, &std::format!("0\n{count}\n"));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_kafkas() {
        let text = "0\n2\n__transaction_state 0 42\na.b-c 3 7\n";
        let offsets = parse(text).unwrap();
        assert_eq!(offsets.get(&TopicPartition::new("a.b-c", 3)), Some(&Offset(7)));
        assert_eq!(format(offsets.iter().map(|(name, offset)| (name, *offset))), text);
        assert!(parse("").unwrap().is_empty() && parse("0\n0\n").unwrap().is_empty());
        for bad in
            ["1\n0\n", "0\n", "0\nx\n", "0\n2\na 0 1\n", "0\n1\na 0\n", "0\n1\na x 1\n", "0\n1\na 0 x\n"]
        {
            assert!(parse(bad).is_err(), "{bad:?}");
        }
    }
}
