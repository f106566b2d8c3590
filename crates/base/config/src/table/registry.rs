//! Keys of the schema registry. Kafka has none of them, so DescribeConfigs lists the topic keys only if they are set.

use super::rows::*;

const DEPTHS: &[&str] = &["off", "id", "payload"];
const LEVELS: &[&str] =
    &["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const STRATEGIES: &[&str] = &[
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

keys! { REGISTRY, Broker;
    "chronik.registry.listener", String = null, Any, Medium, ReadOnly, public, Acts,
        "host:port of the schema registry, and of producing and reading over HTTP; unset serves neither.";
    "chronik.registry.security.listener", String = null, Any, Medium, ReadOnly, public, Acts,
        "The broker listener whose TLS and logins the registry uses; unset prefers one that authenticates.";
    "chronik.registry.cors.origins", List = "", Texts, Low, ReadOnly, public, Acts,
        "The sites whose pages may use the registry's port from a browser, such as https://ui.example, or * for all.";
    "chronik.registry.topic", String = "_schemas", Any, Low, ReadOnly, public, Acts,
        "The topic that holds the schemas; Confluent's kafkastore.topic.";
    "chronik.registry.compatibility.level", String = null, OneOfAnyCase(LEVELS), Medium, ReadOnly, public, Acts,
        "Default compatibility level; unset uses the one copied from the previous registry, or else BACKWARD.";
    "chronik.registry.validate.fields", Boolean = "false", Any, Low, ReadOnly, public, Acts,
        "Whether reserved field names are enforced, where no config in the registry has validateFields.";
    "chronik.registry.validate.new.schemas", Boolean = "true", Any, Low, ReadOnly, public, Acts,
        "Whether new schemas are checked strictly, where no config in the registry has validateNewSchemas.";
    "chronik.registry.mode.mutability", Boolean = "true", Any, Low, ReadOnly, public, Acts,
        "Whether requests may change the modes of subjects and contexts.";
    "chronik.registry.max.bytes.per.topic", Long = "67108864", Min(1), Low, ReadOnly, public, Acts,
        "The memory that the subjects of one topic may take on each broker, in all contexts; more is refused.";
    "chronik.registry.group.id", String = "schema-registry", Any, Low, ReadOnly, public, Acts,
        "The group of Confluent's or Karapace's instances; while it has members, writes go to its leader.";
    "chronik.registry.forward.urls", List = "", Texts, Low, ReadOnly, public, Acts,
        "The only instances of another registry to which writes may be forwarded, such as http://registry-1:8081.";
    "chronik.registry.forward.authorization", Password = null, Any, Low, ReadOnly, public, Acts,
        "The Authorization header of the writes that are forwarded to another registry's leader.";
    "chronik.registry.forward.truststore.location", String = null, Any, Low, ReadOnly, public, Acts,
        "A file with the certificates to trust for another registry's leader; unset trusts those of the system.";
    "chronik.registry.produce.unknown.members", String = "refuse", OneOf(&["refuse", "drop"]), Low, ReadOnly, public, Acts,
        "What producing over HTTP does with an unknown JSON member in a record or in its Avro data.";
}

keys! { VALIDATION, Topic;
    "chronik.key.validation", String = "off", OneOf(DEPTHS), Medium, ClusterWide, internal, Acts,
        "What is checked of produced keys: id needs a registered schema, payload also bytes that match it.";
    "chronik.value.validation", String = "off", OneOf(DEPTHS), Medium, ClusterWide, internal, Acts,
        "What is checked of produced values: id needs a registered schema, payload also bytes that match it.";
    "chronik.validation.action", String = "reject", OneOf(&["reject", "count"]), Medium, ClusterWide, internal, Acts,
        "Whether a batch with an invalid record is refused, or only counted and logged.";
    "chronik.key.subject.name.strategy", String = "TopicNameStrategy", OneOf(STRATEGIES), Low, ClusterWide, internal,
        Acts, "The subjects in which the schema of a key must be registered.";
    "chronik.value.subject.name.strategy", String = "TopicNameStrategy", OneOf(STRATEGIES), Low, ClusterWide,
        internal, Acts, "The subjects in which the schema of a value must be registered.";
    "confluent.key.schema.validation", Boolean = "false", Any, Low, ClusterWide, internal, Acts,
        "True stands for chronik.key.validation=id.";
    "confluent.key.subject.name.strategy", String = "TopicNameStrategy", OneOf(STRATEGIES), Low, ClusterWide,
        internal, Acts, "An alias of chronik.key.subject.name.strategy.";
    "confluent.value.schema.validation", Boolean = "false", Any, Low, ClusterWide, internal, Acts,
        "True stands for chronik.value.validation=id.";
    "confluent.value.subject.name.strategy", String = "TopicNameStrategy", OneOf(STRATEGIES), Low, ClusterWide,
        internal, Acts, "An alias of chronik.value.subject.name.strategy.";
    "redpanda.key.schema.id.validation", Boolean = "false", Any, Low, ClusterWide, internal, Acts,
        "True stands for chronik.key.validation=id.";
    "redpanda.key.subject.name.strategy", String = "TopicNameStrategy", OneOf(STRATEGIES), Low, ClusterWide,
        internal, Acts, "An alias of chronik.key.subject.name.strategy.";
    "redpanda.value.schema.id.validation", Boolean = "false", Any, Low, ClusterWide, internal, Acts,
        "True stands for chronik.value.validation=id.";
    "redpanda.value.subject.name.strategy", String = "TopicNameStrategy", OneOf(STRATEGIES), Low, ClusterWide,
        internal, Acts, "An alias of chronik.value.subject.name.strategy.";
}
