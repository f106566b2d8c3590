//! The types used by the calls that undelete a topic. Each `topic_id` is the id of the deleted topic.

use chronik_types::{Millis, NodeId, Offset, PartitionIndex, TopicId};

crate::field::messages! {
    /// A deleted topic whose data is still retained, so that it can be undeleted.
    pub struct Deleted {
        pub name: String,
        pub topic_id: TopicId,
        pub partitions: i32,
        pub deleted_at: Millis,
        pub kept_until: Millis,
        /// The name of the new topic, if an undelete has begun. The deleted topic is then kept until the undelete has
        /// finished.
        pub returning_as: Option<String>,
    }

    /// One broker's log of a deleted partition.
    pub struct KeptReplica {
        pub partition: PartitionIndex,
        pub broker: NodeId,
        /// The leader epoch of its last batch, or -1.
        pub last_epoch: i32,
        pub start: Offset,
        pub end: Offset,
    }

    /// A group's position in one partition.
    pub struct GroupPosition {
        pub group: String,
        pub is_share: bool,
        pub partition: PartitionIndex,
        /// The group's committed offset. For a share group, the first offset that is not finished.
        pub offset: Offset,
        /// The metadata that was committed with the offset.
        pub metadata: String,
        /// The number of records after `offset` that a share group has finished.
        pub finished_later: u64,
    }

    /// The positions in a topic of the groups that one broker coordinates.
    #[derive(Default)]
    pub struct GroupPositions {
        pub positions: Vec<GroupPosition>,
        /// The partitions of the coordinators' topics that this broker does not serve.
        pub unserved: Vec<String>,
    }

    /// The topic to undelete, its new name, and the kept logs that the brokers have reported.
    #[derive(Default)]
    pub struct Request {
        pub topic_id: TopicId,
        pub name: String,
        pub replicas: Vec<KeptReplica>,
        /// Whether to go ahead although some partitions are incomplete.
        pub accepts_loss: bool,
        pub is_dry_run: bool,
    }

    /// The controller's plan for an undelete. `leaders` and `incomplete` are empty if the undelete had already begun.
    pub struct Plan {
        /// The log of each partition's leader, if it has one.
        pub leaders: Vec<KeptReplica>,
        /// The partitions for which no retained log is known to have all committed records.
        pub incomplete: Vec<PartitionIndex>,
        pub is_tiered: bool,
        /// The changes that give the topic its former retention; `None` removes the override.
        pub retention: Vec<(String, Option<String>)>,
        /// The settings that made the topic a schedule or gave it a table. They are not restored.
        pub switched_off: Vec<(String, String)>,
        /// The mirror that was filling the topic when it was deleted.
        pub mirror: Option<String>,
    }

    /// A partition of the undeleted topic, as its leader sees it.
    pub struct Led {
        pub partition: PartitionIndex,
        pub start: Offset,
        pub high_watermark: Offset,
        pub end: Offset,
        /// The transactions that this call has aborted, each with its producer id and its first offset.
        pub aborted: Vec<(i64, Offset)>,
    }
}
