//! Keys of mirrors, which copy topics from another cluster. `NAME` is a placeholder for the name of a mirror.

use super::rows::*;

keys! { MIRROR, Broker;
    "chronik.mirror.NAME.bootstrap.servers", List = "", Texts, Medium, ClusterWide, public, Acts,
        "host:port of some brokers of the mirror's source. The mirror exists while this is set.";
    "chronik.mirror.NAME.client", Password = null, Any, Medium, ClusterWide, public, Acts,
        "The text of a client's properties file, with the TLS and SASL settings for the source.";
    "chronik.mirror.NAME.topics", List = "", Texts, Medium, ClusterWide, public, Acts,
        "Patterns with * and ?. A matching source topic is mirrored, unless a topic of that name here has records.";
    "chronik.mirror.NAME.exclude", List = "", Texts, Medium, ClusterWide, public, Acts,
        "[KIND:]PATTERN for topics, groups and so on that need not be copied. The topic patterns skip such topics.";
    "chronik.mirror.NAME.topic.settings", List = "", Texts, Medium, ClusterWide, public, Acts,
        "key=value settings for new copies. Keys that are otherwise copied from the source change existing copies too.";
    "chronik.mirror.NAME.deletions.enable", Boolean = "false", Any, Low, ClusterWide, public, Acts,
        "Whether following the source may delete records that only this cluster still has, such as after a failback.";
    "chronik.mirror.NAME.forward.enable", Boolean = "false", Any, Low, ClusterWide, public, Acts,
        "Whether new topics forward their producers' batches from the start. `chronik mirror forward` sets it.";
    "chronik.mirror.NAME.replication.factor", Short = null, Any, Medium, ClusterWide, public, Acts,
        "Replicas of a new mirrored topic; unset takes the source's, as far as there are brokers.";
    "chronik.mirror.NAME.groups", List = "*", Texts, Medium, ClusterWide, public, Acts,
        "Patterns with * and ?, for the groups whose offsets in mirrored topics follow the source.";
    "chronik.mirror.NAME.acls.enable", Boolean = "false", Any, Medium, ClusterWide, public, Acts,
        "Whether the source's ACLs for mirrored topics, followed groups and transactional ids are copied.";
    "chronik.mirror.NAME.bytes.per.second", Long = "-1", Min(-1), Medium, ClusterWide, public, Acts,
        "The most that each broker copies from the source; -1 is no limit.";
    "chronik.mirror.NAME.fence.enable", Boolean = "true", Any, Low, ClusterWide, public, Acts,
        "Whether a cut-over makes the source's topics refuse producers, which needs AlterConfigs there.";
    "chronik.mirrors.secrets.dir", String = null, Any, Medium, ReadOnly, public, Acts,
        "The only folder whose files a mirror's client settings may name; unset allows none.";
    "chronik.mirrors.aws.hosts", List = "", Texts, Low, ReadOnly, public, Acts,
        "Patterns with * and ?, for hosts besides MSK's at which a mirror may log in with the node's AWS credentials.";
}
