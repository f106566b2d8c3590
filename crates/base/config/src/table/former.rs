//! Keys that Kafka 4 does not define but that often appear in `server.properties`: those of older Kafka versions, and
//! those of plugins and companion tools.
//!
//! As in Kafka 4 they are accepted and ignored, but we report the reason for each.

const ZOOKEEPER: &str = "Kafka 4 has no ZooKeeper";
const FORMATS: &str = "Kafka 4 stores one message format only";
const RELEASE: &str = "the cluster's metadata.version decides it";
const GONE: &str = "Kafka 4 has removed it";

const CONFLUENT: &str = "it belongs to Confluent's own server";
const REPORTER: &str = "it belongs to a Java class that reports metrics; chronik.http.listener serves them";
const RULES: &str = "it belongs to a Java plugin that checks rights or tokens";
const CLIENT: &str = "it is a client's setting";

/// Key names, or prefixes ending in a dot, with the reason why they are ignored.
const FORMER: &[(&str, &str)] = &[
    ("zookeeper.", ZOOKEEPER),
    ("broker.id.generation.enable", ZOOKEEPER),
    ("reserved.broker.max.id", ZOOKEEPER),
    ("inter.broker.protocol.version", RELEASE),
    ("log.message.format.version", FORMATS),
    ("log.message.downconversion.enable", FORMATS),
    ("log.message.timestamp.difference.max.ms", "use log.message.timestamp.before.max.ms and .after.max.ms"),
    ("password.encoder.", GONE),
    ("control.plane.listener.name", GONE),
    ("controlled.shutdown.max.retries", GONE),
    ("controlled.shutdown.retry.backoff.ms", GONE),
    ("controller.quorum.append.linger.records", GONE),
    ("auto.include.jmx.reporter", GONE),
    ("offsets.commit.required.acks", GONE),
    ("leader.imbalance.per.broker.percentage", GONE),
    ("group.coordinator.new.enable", GONE),
    ("transaction.abort.timed.out.transaction.cleanup.enable", GONE),
    ("advertised.host.name", "use advertised.listeners"),
    ("advertised.port", "use advertised.listeners"),
    ("host.name", "use listeners"),
    ("port", "use listeners"),
    ("confluent.", CONFLUENT),
    ("cruise.control.", "it belongs to Cruise Control's reporter, a Java class"),
    ("prometheus.metrics.reporter.", REPORTER),
    ("kafka.graphite.metrics.", REPORTER),
    ("external.kafka.statsd.", REPORTER),
    ("jmx.", "there is no JMX; chronik.http.listener serves metrics"),
    ("log4j.", "`chronik start --log` sets the log level"),
    ("logs.dir", "the log goes to standard output"),
    ("client.quota.callback.static.", "it belongs to a Java plugin for quotas"),
    ("strimzi.", RULES),
    ("oauth.", RULES),
    ("opa.", RULES),
    ("ldap.", RULES),
    ("ranger.", RULES),
    ("rsm.config.fetch.", "chronik.tier.read.memory.bytes sizes the one cache of remote reads"),
    ("rsm.config.metrics.", REPORTER),
    ("rsm.config.", "Chronik has no such setting of the object store"),
    ("rlmm.config.", super::remote::OWN_CONNECTIONS),
    ("bootstrap.servers", CLIENT),
    ("client.id", CLIENT),
    ("acks", CLIENT),
    ("retries", CLIENT),
    ("batch.size", CLIENT),
    ("linger.ms", CLIENT),
    ("buffer.memory", CLIENT),
    ("max.block.ms", CLIENT),
    ("max.request.size", CLIENT),
    ("max.partition.fetch.bytes", CLIENT),
    ("max.poll.records", CLIENT),
    ("max.poll.interval.ms", CLIENT),
    ("session.timeout.ms", CLIENT),
    ("heartbeat.interval.ms", CLIENT),
    ("auto.offset.reset", CLIENT),
    ("enable.auto.commit", CLIENT),
    ("group.id", CLIENT),
    ("producer.", CLIENT),
    ("consumer.", CLIENT),
];

/// Returns why a key that Kafka 4 does not define is ignored, or `None` if it is not in [`FORMER`].
pub(in super::super) fn former(name: &str) -> Option<&'static str> {
    let fits = |known: &str| if known.ends_with('.') { name.starts_with(known) } else { name == known };
    FORMER.iter().find(|(known, _)| fits(known)).map(|(_, why)| *why)
}
