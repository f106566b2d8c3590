//! The language of `chronik.topic.rules`.

use chronik_config::{Layers, NoOverrides, Resource, TopicChange, TopicPolicy, check_overrides};
use chronik_types::SortedMap;

const KEY: &str = "chronik.topic.rules";

fn check(rules: &str, topic: &str, user: Option<&str>, change: TopicChange<'_>) -> Result<(), String> {
    check_overrides(Resource::AllBrokers, [(KEY, rules)], &Layers::none()).unwrap();
    let cluster = SortedMap::from([(KEY, rules)]);
    let layers = Layers { cluster: &cluster, ..Layers::none() };
    TopicPolicy::resolve(&layers).check(topic, user, change, &layers)
}

fn overrides(text: &str) -> SortedMap<&str, &str> {
    text.split(' ').filter_map(|pair| pair.split_once('=')).collect()
}

#[test]
fn a_new_topic_is_judged_by_the_values_that_it_would_work_with() {
    for (condition, settings, is_allowed) in [
        ("name=[a-z]{1,6}", "", true),
        ("name=order", "", false),
        ("partitions>=6 partitions<=6 replicas=1|3", "", true),
        ("partitions<=5", "", false),
        ("replicas>=4", "", false),
        ("retention.ms<=604800000", "", true),
        ("retention.ms<=86400000", "", false),
        ("retention.ms<=86400000", "retention.ms=1000", true),
        ("retention.ms<=86400000", "retention.ms=-1", false),
        ("retention.ms>=86400000", "retention.ms=-1", true),
        ("retention.bytes<=1000", "", false),
        ("local.retention.ms<=1000", "retention.ms=1000", true),
        ("local.retention.ms<=1000", "", false),
        ("segment.bytes>=1048576", "internal.segment.bytes=100", false),
        ("min.cleanable.dirty.ratio>=0.5", "min.cleanable.dirty.ratio=0.1", false),
        ("cleanup.policy=delete|compact,delete", "cleanup.policy=delete,compact", true),
        ("cleanup.policy=delete", "cleanup.policy=delete,compact", false),
        ("unclean.leader.election.enable=false", "unclean.leader.election.enable=TRUE", false),
        ("chronik.value.validation=id|payload", "", false),
    ] {
        let change = TopicChange::Create { partitions: 6, replicas: 3, overrides: &overrides(settings) };
        let verdict = check(&format!("rule: {condition}"), "orders", None, change);
        assert_eq!(verdict.is_ok(), is_allowed, "{condition} with {settings}: {verdict:?}");
    }
}

#[test]
fn a_change_is_judged_only_by_what_it_changes() {
    let rules = "names: name=x; week: retention.ms<=1000; safe: replicas>=3";
    let alter = |before, after| {
        check(
            rules,
            "old",
            None,
            TopicChange::Settings { before: &overrides(before), after: &overrides(after) },
        )
    };
    assert_eq!(alter("retention.ms=2000", "retention.ms=2000 segment.ms=5"), Ok(()));
    assert_eq!(alter("", "retention.ms=604800000"), Ok(()));
    assert_eq!(
        alter("retention.ms=1000", "").unwrap_err(),
        "Topic old would break the rule `week`, which requires retention.ms<=1000, with retention.ms=604800000."
    );
    assert_eq!(check(rules, "old", None, TopicChange::Partitions(9)), Ok(()));
    assert!(check(rules, "old", None, TopicChange::Replicas(2)).unwrap_err().contains("`safe`"));
}

#[test]
fn a_rule_holds_for_the_topics_and_users_that_it_selects() {
    for (selection, topic, user, holds) in [
        ("", "a", None, true),
        ("on a b.*", "bc", None, true),
        ("on a b.*", "ab", None, false),
        ("except on tmp-.*", "tmp-1", None, false),
        ("for alice User:bob", "a", Some("User:bob"), true),
        ("for alice", "a", Some("User:alice2"), false),
        ("for alice", "a", None, false),
        ("except for admin", "a", None, true),
        ("except for \"CN=Ann Lee,O=Shop\"", "a", Some("User:CN=Ann Lee,O=Shop"), false),
        ("on a.* for alice except on ab", "ac", Some("User:alice"), true),
        ("on a.* for alice except on ab", "ab", Some("User:alice"), false),
    ] {
        let verdict =
            check(&format!("one: partitions=1 {selection};"), topic, user, TopicChange::Partitions(2));
        assert_eq!(verdict.is_err(), holds, "{selection}: {topic} of {user:?}");
    }
}

#[test]
fn the_clusters_rules_replace_those_of_the_file_unless_they_are_invalid() {
    let file = SortedMap::from([(KEY, "none: partitions<=0")]);
    for (stored, is_allowed) in [(None, false), (Some(""), true), (Some("nonsense"), false)] {
        let cluster: SortedMap<&str, &str> = stored.map(|text| (KEY, text)).into_iter().collect();
        let layers = Layers { broker: &NoOverrides, cluster: &cluster, file: &file };
        let verdict = TopicPolicy::resolve(&layers).check("a", None, TopicChange::Partitions(1), &layers);
        assert_eq!(verdict.is_ok(), is_allowed, "{stored:?}");
    }
}

#[test]
fn a_mistake_is_refused_with_its_remedy() {
    let refusal =
        |resource, rules| check_overrides(resource, [(KEY, rules)], &Layers::none()).unwrap_err().to_string();
    for (rules, words) in [
        ("partitions<=1", "begin it with a name"),
        ("a:", "must follow the name"),
        ("a: partitions <= 1", "without spaces"),
        ("a: retention.msec<=1", "did you mean retention.ms?"),
        ("a: retention.ms<=7d", "`7d` is no number"),
        ("a: cleanup.policy<=1", "only = works"),
        ("a: cleanup.policy=shred", "use one of compact, delete"),
        ("a: name=(", "no regular expression"),
        ("a: total.replicas<=1", "write total.partitions<=NUMBER"),
        ("a: total.partitions>=1", "write total.partitions<=NUMBER"),
        ("a: total.retention.bytes<=-1", "no whole number"),
        ("a: replicas=1 on x total.partitions<=1", "before `on` and `for`"),
        ("a: replicas=1 for", "`for USER`"),
        ("a: replicas=1 except admin", "`except for USER`"),
        ("a: replicas=1 for alice,bob", "not by commas"),
        ("a: replicas=1 for alice partitions=1", "before `on` and `for`"),
        ("a: replicas=1 for \"x", "quote"),
        ("a: replicas=1; a: partitions=1", "the same name"),
    ] {
        let said = refusal(Resource::AllBrokers, rules);
        assert!(said.starts_with(KEY) && said.contains(words), "{rules}: {said}");
    }
    assert!(refusal(Resource::Broker, "a: replicas=1").ends_with("set it without a broker id"));
}

#[test]
fn a_rule_judges_what_a_setting_does() {
    const TABLE: (&str, &str) = ("chronik.table", "append");
    let allows = |condition: &str, after: &[(&'static str, &'static str)]| {
        let rule = format!("rule: {condition}");
        let file = SortedMap::from([("chronik.topic.rules", &*rule)]);
        let layers = Layers { file: &file, ..Layers::none() };
        let overrides: SortedMap<_, _> = after.iter().copied().collect();
        let change = TopicChange::Create { partitions: 1, replicas: 1, overrides: &overrides };
        TopicPolicy::resolve(&layers).check("t", None, change, &layers).is_ok()
    };
    let is_limit = |key: &&chronik_config::Key| {
        matches!(key.name.rsplit('.').next(), Some("ms" | "bytes")) && key.default.is_some()
    };
    for key in chronik_config::keys(chronik_config::Scope::Topic).filter(is_limit) {
        assert!(
            key.parse("-1").is_err() || !allows(&format!("{}<=9", key.name), &[(key.name, "-1")]),
            "{}",
            key.name
        );
    }
    assert!(allows("compression.zstd.level<=3", &[("compression.zstd.level", "-1")]));
    assert!(allows("chronik.table.retention.ms<=9", &[]));
    assert!(!allows("chronik.table.retention.ms<=9", &[TABLE]));
    assert!(allows("remote.copy.lag.ms<=9", &[("remote.copy.lag.ms", "-1"), ("retention.ms", "9")]));
    let on = ("confluent.value.schema.validation", "true");
    assert!(allows("chronik.value.validation=id", &[on]));
    assert!(!allows("confluent.value.schema.validation=true", &[on, ("chronik.value.validation", "off")]));
    let any_subject = ("redpanda.key.subject.name.strategy", "RecordNameStrategy");
    assert!(!allows("chronik.key.subject.name.strategy=TopicNameStrategy", &[any_subject]));
}

#[test]
fn no_other_setting_defeats_a_rule_on_retention() {
    const TIME: &str = "retention.ms<=1000";
    let base = "retention.ms=1000 retention.bytes=1000 chronik.table.retention.ms=1000";
    for (condition, settings, is_allowed) in [
        (TIME, "chronik.table=append segment.ms=604800000 cleanup.policy=compact", true),
        (TIME, "chronik.table=append chronik.table.interval.ms=315360000000", false),
        ("retention.ms=5|1000", "segment.ms=604800001", false),
        ("retention.ms<=9000000000", "segment.ms=9000000000", true),
        ("retention.ms>=1000", "segment.ms=9000000000", true),
        (TIME, "message.timestamp.after.max.ms=9223372036854775807", false),
        (TIME, "file.delete.delay.ms=315360000000", false),
        (TIME, "chronik.schedule.target=jobs", false),
        (TIME, "chronik.schedule.target=jobs chronik.schedule.max.delay.ms=1000", true),
        (TIME, "cleanup.policy=", false),
        ("retention.bytes<=1000", "segment.bytes=2000000000", false),
        ("retention.bytes<=1000", "internal.segment.bytes=2000000000", false),
        ("retention.bytes<=1000", "file.delete.delay.ms=315360000000", false),
        ("retention.bytes<=1000", "chronik.table=append chronik.table.interval.ms=3600001", false),
        ("total.retention.bytes<=1000", "file.delete.delay.ms=315360000000", false),
        ("chronik.table.retention.ms<=1000", "message.timestamp.after.max.ms=315360000000", false),
        ("chronik.table.retention.ms<=1000", "chronik.table.maintenance=false", false),
        ("chronik.table.retention.ms<=1000", "chronik.table.snapshot.retention.ms=315360000000", false),
    ] {
        let all = format!("{base} {settings}");
        let before = &overrides(base);
        let after = &overrides(&all);
        let created = TopicChange::Create { partitions: 1, replicas: 1, overrides: after };
        for change in [created, TopicChange::Settings { before, after }] {
            let verdict = check(&format!("rule: {condition}"), "t", None, change);
            assert_eq!(verdict.is_ok(), is_allowed, "{condition} with {settings}: {verdict:?}");
        }
        assert_eq!(
            check(&format!("rule: {condition}"), "t", None, TopicChange::Settings { before: after, after }),
            Ok(())
        );
    }
    let before = &overrides("");
    let after = &overrides("remote.storage.enable=true max.message.bytes=0");
    assert!(check("rule: retention.ms<=1000", "t", None, TopicChange::Settings { before, after }).is_err());
}

#[test]
fn an_undeleted_topic_gets_the_longest_retention_that_the_rules_allow() {
    let map = |pairs: &[(&str, &str)]| -> chronik_types::SortedMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    };
    let rules = "a: retention.ms<=900 on a; b: total.retention.bytes<=5000 on b; c: retention.ms<=1 for eve";
    let file = map(&[(KEY, rules)]);
    let layers = chronik_config::Layers { file: &file, ..chronik_config::Layers::none() };
    let longest = |topic, ms| {
        let own = map(&[("retention.ms", ms), ("retention.bytes", "70")]);
        let rules = chronik_config::TopicPolicy::resolve(&layers);
        ["retention.ms", "retention.bytes"]
            .map(|key| rules.longest_retention(topic, key, &own, &layers).unwrap())
    };
    assert_eq!(longest("a", "100"), ["900", "-1"]);
    assert_eq!(longest("a", "2000"), ["2000", "-1"], "a rule never makes it shorter than it was");
    assert_eq!(longest("b", "100"), ["-1", "70"]);
    assert_eq!(longest("c", "100"), ["-1", "-1"]);
}
