//! DescribeConfigs against a transcript of Apache Kafka 4.4.0: values, sources and chains of synonyms.

use chronik_config::{
    Described, Layers, NoOverrides, Source, describe_broker, describe_cluster, describe_group, describe_topic,
};
use chronik_types::SortedMap;

const FIXTURE: &str = include_str!("../fixtures/kafka-describe.tsv");

/// Keys whose default in Chronik differs from Kafka's.
const DIFFERENT: &[&str] = &["flush.messages", "log.flush.interval.messages"];

type Overrides = SortedMap<&'static str, &'static str>;

fn overrides(pairs: &[(&'static str, &'static str)]) -> Overrides {
    pairs.iter().copied().collect()
}

fn file() -> Overrides {
    let lines = FIXTURE.lines().filter_map(|line| line.strip_prefix("file\t")?.split_once('='));
    // The config loader also sets `broker.id`, the old name of `node.id`.
    lines.chain([("broker.id", "1")]).collect()
}

fn section(title: &str) -> Vec<&'static str> {
    FIXTURE
        .lines()
        .skip_while(|line| *line != title)
        .skip(1)
        .take_while(|line| !line.starts_with("=="))
        .collect()
}

fn source(source: Source) -> &'static str {
    match source {
        Source::Topic => "DYNAMIC_TOPIC_CONFIG",
        Source::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        Source::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        Source::StaticBroker => "STATIC_BROKER_CONFIG",
        Source::Default => "DEFAULT_CONFIG",
        Source::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
        Source::Group => "DYNAMIC_GROUP_CONFIG",
    }
}

fn line(described: &Described) -> String {
    let null = || "null".to_owned();
    let chain: Vec<String> = described
        .synonyms
        .iter()
        .map(|step| {
            format!("{}={}/{}", step.name, step.value.clone().unwrap_or_else(null), source(step.source))
        })
        .collect();
    let flags = [(described.read_only, "read-only"), (described.key.is_sensitive(), "sensitive")];
    let flags: String = flags.iter().filter(|(is, _)| *is).map(|(_, word)| *word).collect();
    let value = described.value.clone().unwrap_or_else(null);
    let kind = described.key.kind.name();
    format!(
        "{}\t{value}\t{}\t{flags}\t{kind}\t{}",
        described.key.name,
        source(described.source),
        chain.join("; ")
    )
}

/// Compares our entries with a section of the transcript, skipping the keys that differ on purpose.
fn compare(ours: &[Described], title: &str) {
    let theirs = section(title);
    assert!(!theirs.is_empty(), "no section {title}");
    for expected in theirs {
        let name = expected.split('\t').next().unwrap_or_default();
        if !DIFFERENT.contains(&name) {
            let described = ours.iter().find(|described| described.key.name == name);
            assert_eq!(described.map(line).as_deref(), Some(expected));
        }
    }
}

#[test]
fn a_topic_is_described_as_kafka_describes_it() {
    let broker = overrides(&[("log.segment.bytes", "3000000")]);
    let cluster = overrides(&[
        ("log.segment.bytes", "2000000"),
        ("message.max.bytes", "777777"),
        ("min.insync.replicas", "1"),
    ]);
    let file = file();
    let layers = Layers { broker: &broker, cluster: &cluster, file: &file };
    let u = overrides(&[("retention.ms", "1000"), ("cleanup.policy", "compact,delete")]);
    let described = describe_topic(&u, &layers, None);
    assert_eq!(described.len(), section("== TOPIC 'u'").len());
    compare(&described, "== TOPIC 'u'");
    compare(&describe_topic(&overrides(&[("cleanup.policy", "delete")]), &layers, None), "== TOPIC 'v'");
    compare(&describe_cluster(&layers, None), "== BROKER ''");
}

#[test]
fn a_broker_is_described_as_kafka_describes_it() {
    let cluster = overrides(&[("min.insync.replicas", "1")]);
    let file = file();
    let layers = Layers { broker: &NoOverrides, cluster: &cluster, file: &file };
    let described = describe_broker(&layers, None);
    // Kafka's 350 keys, and `cluster.id`. Chronik's own keys are returned only on request.
    assert_eq!(described.len(), 351);
    assert_eq!(describe_broker(&layers, Some(&["chronik.http.listener"])).len(), 1);
    compare(&described, "== BROKER '1'");
}

#[test]
fn a_group_is_described_as_kafka_describes_it() {
    let described = describe_group(&NoOverrides, &Layers::none(), None);
    assert_eq!(described.len(), section("== GROUP 'g'").len());
    compare(&described, "== GROUP 'g'");
    let internal = overrides(&[("consumer.assignor.offload.enable", "false")]);
    assert_eq!(describe_group(&internal, &Layers::none(), None).len(), described.len() + 1);
}

#[test]
fn an_internal_key_is_listed_only_where_it_was_set() {
    let key = "log.initial.task.delay.ms";
    let file = overrides(&[(key, "1000")]);
    let of = |layers: &Layers<'_>| describe_broker(layers, Some(&[key])).into_iter().next().map(|d| d.value);
    assert_eq!(of(&Layers::none()), None);
    let layers = Layers { broker: &NoOverrides, cluster: &NoOverrides, file: &file };
    assert_eq!(of(&layers), Some(Some("1000".to_owned())));
}

#[test]
fn only_the_keys_that_were_asked_for_are_described() {
    let described = describe_topic(&NoOverrides, &Layers::none(), Some(&["retention.ms", "no.such.key"]));
    assert_eq!(described.len(), 1);
    assert_eq!(described[0].value.as_deref(), Some("604800000"));
}

/// The expected lines are what Kafka 4.4.0 answers.
#[test]
fn keys_of_listeners_are_described_with_the_general_key_as_synonym() {
    const LOCATION: &str = "listener.name.foo.ssl.keystore.location";
    const JAAS: &str = "listener.name.foo.plain.sasl.jaas.config";
    let file = overrides(&[(LOCATION, "/own"), ("ssl.keystore.location", "/all"), (JAAS, "x required;")]);
    let broker = overrides(&[(LOCATION, "/dynamic")]);
    let all = describe_broker(&Layers { broker: &broker, file: &file, ..Layers::none() }, None);
    let of = |name: &str| {
        let described = all.iter().find(|described| described.name == name).expect("it is listed");
        let synonyms = described.synonyms.iter().map(|one| (&*one.name, one.value.as_deref(), one.source));
        (described.value.as_deref(), synonyms.collect::<Vec<_>>())
    };
    let chain = vec![
        (LOCATION, Some("/dynamic"), Source::DynamicBroker),
        (LOCATION, Some("/own"), Source::StaticBroker),
        ("ssl.keystore.location", Some("/all"), Source::StaticBroker),
    ];
    assert_eq!(of(LOCATION), (Some("/dynamic"), chain));
    assert_eq!(of(JAAS), (None, vec![(JAAS, None, Source::StaticBroker)]));
}

#[test]
fn a_password_in_a_url_is_not_described() {
    const KEY: &str = "sasl.oauthbearer.token.endpoint.url";
    for (value, shown) in [
        ("https://user:pass/word@idp:8443/token?a=b@c", "https://user:[hidden]@idp:8443/token?a=b@c"),
        ("s3://bucket?endpoint=http://user:password@host", "s3://bucket?endpoint=http://user:[hidden]@host"),
        ("abfs://container@account/a:b", "abfs://container@account/a:b"),
        ("A://host:1,B://[::1]:2", "A://host:1,B://[::1]:2"),
    ] {
        let file: chronik_types::SortedMap<&str, &str> = [(KEY, value)].into();
        let described =
            chronik_config::describe_broker(&Layers { file: &file, ..Layers::none() }, Some(&[KEY]));
        assert_eq!(described[0].value.as_deref(), Some(shown));
        assert_eq!(described[0].synonyms[0].value.as_deref(), Some(shown));
    }
}

#[test]
fn a_new_topic_shows_the_source_of_a_value_in_another_unit() {
    let file: chronik_types::SortedMap<&str, &str> = [("log.roll.hours", "1")].into();
    let described = chronik_config::describe_new_topic(
        &chronik_config::NoOverrides,
        &Layers { file: &file, ..Layers::none() },
    );
    let segment_ms = described.iter().find(|one| one.name == "segment.ms").unwrap();
    assert_eq!(
        (segment_ms.value.as_deref(), segment_ms.source),
        (Some("3600000"), chronik_config::Source::StaticBroker)
    );
}
