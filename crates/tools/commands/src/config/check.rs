//! `chronik config check`: reports what a node would do with each line of a config file.
//!
//! The messages are the same as those of `chronik start`. The check may run on a different machine from the node,
//! so missing keys and certificates are only warnings. Anything else that would prevent a start is an error.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use chronik_admin::view::View;
use chronik_config::Layers;
use chronik_config_loader::{self as loader, Verdict};
use chronik_net::jvm;
use serde_json::json;

use crate::Printer;
use crate::preflight::{on_this_machine, place};

#[derive(clap::Args)]
pub struct Arguments {
    /// A server.properties file; KAFKA_* variables are applied too, as at start
    file: PathBuf,
}

/// Runs `chronik config check`.
///
/// # Errors
/// A node cannot start with the file.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    check(&arguments.file, &jvm::environment(), printer)
}

fn check(file: &Path, environment: &[(String, String)], printer: &mut Printer) -> Result<()> {
    let (remarks, loaded) = loader::review(file, environment)?;
    let here =
        loaded.and_then(|loaded| on_this_machine(&loaded, &Layers { file: &loaded.file, ..Layers::none() }));
    let notes = here.as_ref().map_or(&[][..], |here| &here.notes);
    let refused = remarks.iter().filter(|remark| remark.verdict == Verdict::Refused).count();
    let view = View::of(&remarks)
        .json("at", |remark| place(&remark.origin))
        .json("key", |remark| &remark.key)
        .json("why", |remark| &remark.why)
        .json("verdict", |remark| match remark.verdict {
            Verdict::Refused => "refused",
            Verdict::Ignored => "ignored",
            Verdict::NotYet => "not built yet",
        });
    printer.document(&json!({ "valid": here.is_ok(), "remarks": view, "warnings": notes }))?;
    for remark in &remarks {
        let kind = if remark.verdict == Verdict::Refused { "error" } else { "warning" };
        printer.line(format!("{}: {kind}: {remark}", place(&remark.origin)))?;
    }
    for note in notes {
        printer.line(format!("warning: {note}"))?;
    }
    match (here, refused) {
        (Ok(here), _) => {
            let where_to = if here.lacks_files { " where these files exist" } else { "" };
            let but = if here.has_risks {
                ", but other nodes or clients may refuse it: see the warnings"
            } else {
                ""
            };
            printer.line(format!("{}: node {} can start with it{where_to}{but}", file.display(), here.node))
        }
        (Err(fault), 0) => Err(fault),
        (Err(_), 1) => bail!("{}: a node cannot start with it until that setting is changed", file.display()),
        (Err(_), count) => {
            bail!("{}: a node cannot start with it until {count} settings are changed", file.display())
        }
    }
}

#[cfg(test)]
mod tests {
    //! Checks three typical Kafka configurations and the remarks printed for their lines.
    #![allow(clippy::needless_raw_string_hashes, reason = "expect-test writes them")]

    use expect_test::{Expect, expect};

    use super::*;
    use crate::output::print::Output;
    use crate::output::written::Written;
    use chronik_admin::text::format_error;

    fn assert_output(file: &str, expected: &Expect) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../node/chronik/tests/fixtures/production")
            .join(file);
        let (mut printer, written) = Written::by_printer(Output::Text);
        let result = check(&path, &[], &mut printer);
        let error =
            result.map_or_else(|error| format!("error: {}\n", format_error(&error)), |()| String::new());
        expected.assert_eq(&(written.text() + &error).replace(&path.display().to_string(), file));
    }

    #[test]
    fn three_nodes_with_both_roles() {
        assert_output(
            "combined.properties",
            &expect![[r#"
                line 12: warning: num.network.threads is ignored: the node sizes its threads by the machine
                line 13: warning: num.io.threads is ignored: the node sizes its threads by the machine
                line 15: warning: queued.max.requests is ignored: requests in progress are bounded by their bytes
                line 21: warning: num.recovery.threads.per.data.dir is ignored: the node sizes its threads by the machine
                line 49: warning: inter.broker.protocol.version is ignored: the cluster's metadata.version decides it
                line 50: warning: log.message.format.version is ignored: Kafka 4 stores one message format only
                line 51: warning: zookeeper.connection.timeout.ms is ignored: Kafka 4 has no ZooKeeper
                warning: listener CONTROLLER://:9093 is open to the network without authentication
                warning: listener PLAINTEXT://:9092 is open to the network without authentication
                warning: log.dirs has no data on this machine; a new node also needs cluster.id
                combined.properties: node 2 can start with it
            "#]],
        );
    }

    #[test]
    fn controllers_and_brokers_apart() {
        assert_output(
            "controller.properties",
            &expect![[r#"
            warning: listener CONTROLLER (SSL): read /etc/kafka/secrets/controller-a.pem (ssl.keystore.location): No such file or directory (os error 2)
            warning: log.dirs has no data on this machine; a new node also needs cluster.id
            controller.properties: node 3001 can start with it where these files exist
        "#]],
        );
        assert_output(
            "broker.properties",
            &expect![[r#"
                line 27: warning: logs.dir is ignored: the log goes to standard output
                line 30: warning: max.request.size is ignored: it is a client's setting
                line 31: warning: max.partition.fetch.bytes is ignored: it is a client's setting
                warning: listener CONTROLLER (SSL): read /opt/bitnami/kafka/config/certs/kafka.keystore.pem (ssl.keystore.location): No such file or directory (os error 2)
                warning: listener EXTERNAL (SASL_SSL): read /opt/bitnami/kafka/config/certs/kafka.keystore.pem (ssl.keystore.location): No such file or directory (os error 2)
                warning: log.dirs has no data on this machine; a new node also needs cluster.id
                broker.properties: node 101 can start with it where these files exist
            "#]],
        );
    }

    #[test]
    fn keys_of_plugins_reporters_and_other_distributions() {
        assert_output(
            "secured.properties",
            &expect![[r#"
                line 26: warning: ssl.secure.random.implementation is ignored: it selects parts of Java, which Chronik does not use
                line 41: warning: remote.log.storage.manager.class.path is ignored: tiered storage is built in
                line 43: warning: remote.log.metadata.manager.listener.name is ignored: __remote_log_metadata is read and written over the inter-broker listener
                line 51: warning: metric.reporters is ignored: metrics are served as Prometheus text, not through Java reporters
                line 52: warning: confluent.metrics.reporter.bootstrap.servers is ignored: it belongs to Confluent's own server
                line 53: warning: confluent.metrics.reporter.topic.replicas is ignored: it belongs to Confluent's own server
                line 54: warning: confluent.license.topic.replication.factor is ignored: it belongs to Confluent's own server
                line 55: warning: confluent.support.metrics.enable is ignored: it belongs to Confluent's own server
                line 56: warning: confluent.balancer.enable is ignored: it belongs to Confluent's own server
                line 57: warning: cruise.control.metrics.reporter.bootstrap.servers is ignored: it belongs to Cruise Control's reporter, a Java class
                line 58: warning: cruise.control.metrics.topic.auto.create is ignored: it belongs to Cruise Control's reporter, a Java class
                line 59: warning: kafka.metrics.reporters is ignored: metrics are served as Prometheus text, not through Java reporters
                line 60: warning: prometheus.metrics.reporter.listener.enable is ignored: it belongs to a Java class that reports metrics; chronik.http.listener serves them
                line 61: warning: prometheus.metrics.reporter.listener is ignored: it belongs to a Java class that reports metrics; chronik.http.listener serves them
                line 63: warning: auto.include.jmx.reporter is ignored: Kafka 4 has removed it
                line 66: error: client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback asks for a Java plugin class, which Chronik does not have: remove it to run without it
                line 67: warning: client.quota.callback.static.produce is ignored: it belongs to a Java plugin for quotas
                line 68: warning: client.quota.callback.static.consume is ignored: it belongs to a Java plugin for quotas
                line 69: warning: strimzi.authorization.token.endpoint.uri is ignored: it belongs to a Java plugin that checks rights or tokens
                line 70: error: create.topic.policy.class.name=com.example.kafka.NamingPolicy asks for a Java plugin class, which Chronik does not have: remove it, and write its rules as chronik.topic.rules
                error: secured.properties: a node cannot start with it until 2 settings are changed
            "#]],
        );
    }
}
