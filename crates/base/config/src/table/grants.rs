//! The keys that hold a [`crate::Grant`].

use super::rows::*;

keys! { OF_TOPICS, Topic;
    "chronik.grant.schedule", String = null, Any, Low, ClusterWide, internal, Acts,
        "The owner of the schedule.";
    "chronik.grant.table", String = null, Any, Low, ClusterWide, internal, Acts,
        "The owner of the table.";
}

keys! { OF_GROUPS, Group;
    "chronik.grant.dead.letters", String = null, Any, Low, ClusterWide, internal, Acts,
        "The owner of the dead letters.";
}
