//! A partition on the command line: `orders-0`, as in logs and in the names of directories.

use std::fmt;
use std::str::FromStr;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionName {
    pub topic: String,
    pub index: i32,
}

impl FromStr for PartitionName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.rsplit_once('-').filter(|(topic, _)| !topic.is_empty());
        let parts = parts.and_then(|(topic, index)| Some((topic, index.parse::<i32>().ok()?)));
        let (topic, index) = parts
            .ok_or_else(|| format!("{text:?} is not a partition; write TOPIC-PARTITION, such as orders-0"))?;
        Ok(PartitionName { topic: topic.to_owned(), index })
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
