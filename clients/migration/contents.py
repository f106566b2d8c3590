"""Fills a cluster of one broker with some of everything, and describes what it holds in a form that can be compared.

Each call of `fill` is a numbered turn, and adds to what the earlier turns left, whichever broker served them.
"""

import contextlib
import json

from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from harness import client, compacted, proc, protocol, tools, transactions
from harness.client import results
from harness.load import SHORT_BACKOFFS

COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.001"}
# Kafka 4 has removed these keys, and does not describe them.
FORMER_KEYS = {"message.format.version", "message.downconversion.enable", "log.message.downconversion.enable"}
TOPIC, BROKER = 2, 4
# For each type of resource, the source of a value that is set dynamically on the resource itself.
OWN_SOURCE = {TOPIC: 1, BROKER: 3}


def create(broker, topics):
    """Creates topics from name -> (partitions, config), and waits until the broker leads them."""
    admin, reader = client.admin_client(broker.bootstrap), client.consumer(broker.bootstrap)
    results(admin.create_topics([NewTopic(name, count, 1, config=config) for name, (count, config) in topics.items()]))
    for name in topics:
        proc.wait_until(f"{name} exists", lambda: client.partitions_of(broker.bootstrap, name))
        client.watermarks(reader, name, 0)
    reader.close()


def configure(broker, topic, key, value):
    admin, entry = client.admin_client(broker.bootstrap), ConfigEntry(
        key, str(value), incremental_operation=AlterConfigOpType.SET)
    results(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))


def fill(broker, turn):
    if turn == 1:
        create(broker, {"events": (3, {}), "table": (1, COMPACTED), "payments": (3, {}), "unfinished": (1, {})})
    create(broker, {f"turn-{turn}": (1, {"max.message.bytes": str(500_000 + turn)}), "deleted": (1, {})})
    _write_records(broker, turn)
    _transact(broker, turn)
    _consume(broker, turn)
    _add_user(broker, turn)
    admin = client.admin_client(broker.bootstrap)
    results(admin.delete_records([TopicPartition("events", 0, turn)]))
    results(admin.delete_topics(["deleted"]))
    configure(broker, "events", "max.message.bytes", 600_000 + turn)
    results(admin.create_partitions([NewPartitions(f"turn-{turn}", 2)]))


def _write_records(broker, turn):
    old = sorted({name for name, _ in client.partitions_of(broker.bootstrap) if name.startswith("format-")})
    single = [(name, 0) for name in ("table", f"turn-{turn}", *old)]
    for codec in client.CODECS:
        records = [{"topic": topic, "key": b"%d" % i, "value": f"{turn} {codec} {i} ".encode() * 5, "partition": at,
                    "headers": compacted.HEADERS}
                   for i in range(20) for topic, at in (("events", i % 3), *single)]
        client.produce(broker.bootstrap, None, records, **{"compression.codec": codec})
    for name, _ in single:
        if name.endswith("table"):
            _delete_key_and_compact(broker, name, turn)


def _delete_key_and_compact(broker, table, turn):
    ends = []
    client.produce(broker.bootstrap, table, [{"key": b"%d" % turn}], lambda message: ends.append(message.offset()))

    def is_compacted():
        # The cleaner leaves the active segment alone, and only a write starts a new one.
        client.produce(broker.bootstrap, table, [{"key": b"0", "value": b"last"}])
        return compacted.cleaned_to(broker, table) > ends[0]

    proc.wait_until(f"{table} is compacted", is_compacted, every=0.3)


def _transactional(broker, name):
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": name, "log_level": 0,
                         "transaction.timeout.ms": 900_000, **SHORT_BACKOFFS})
    transactions.retry(producer.init_transactions)
    return producer


def _transact(broker, turn):
    """Commits and aborts transactions with offsets, and leaves one open, which the next turn aborts."""
    producer, group = _transactional(broker, "payer"), client.consumer(broker.bootstrap, **{"group.id": "copier"})
    for number, outcome in enumerate(["committed", "aborted", "committed", "aborted"]):
        producer.begin_transaction()
        for index in range(3):
            producer.produce("payments", f"{outcome} {turn} {number}", partition=index)
        offsets = [TopicPartition("events", 1, 4 * turn + number)]
        transactions.retry(lambda timeout: producer.send_offsets_to_transaction(
            offsets, group.consumer_group_metadata(), timeout))
        assert producer.flush(proc.DEADLINE) == 0
        transactions.retry(producer.commit_transaction if outcome == "committed" else producer.abort_transaction)
    group.close()
    producer = _transactional(broker, "laggard")
    producer.begin_transaction()
    producer.produce("unfinished", f"committed {turn}")
    transactions.retry(producer.commit_transaction)
    producer.begin_transaction()
    producer.produce("unfinished", f"open {turn}")
    assert producer.flush(proc.DEADLINE) == 0


def _consume(broker, turn):
    for name in ["classic", *(["consumer"] if broker.release >= "4" else [])]:
        member = client.consumer(broker.bootstrap, **{"group.id": name, "group.protocol": name,
                                                      "auto.offset.reset": "earliest"})
        member.subscribe(["events"])
        assert proc.wait_until(f"group {name} reads", lambda: member.consume(1, 0.1))[0].error() is None
        member.commit(offsets=[TopicPartition("events", at, 5 * turn + at, f"turn {turn}") for at in range(3)],
                      asynchronous=False)
        member.close()


def _add_user(broker, turn):
    user, admin = f"user-{turn}", client.admin_client(broker.bootstrap)
    rules = [("turn-", ResourcePatternType.PREFIXED, AclPermissionType.ALLOW),
             (f"turn-{turn + 1}", ResourcePatternType.LITERAL, AclPermissionType.DENY)]
    results(admin.create_acls([AclBinding(ResourceType.TOPIC, name, pattern, f"User:{user}", "*", AclOperation.ALL,
                                          permission) for name, pattern, permission in rules]))
    client.create_user(broker.bootstrap, user, "secret")
    tools.chronik("quota", "set", f"producer_byte_rate={turn}000000", "--user", user, "-b", broker.bootstrap)


def state(broker):
    """Returns the topics, settings, groups, transactions, users, ACLs and quotas."""
    connection = protocol.Connection(broker.bootstrap)
    with connection.socket:
        return _sorted(_metadata(connection) | _groups(connection) | _security(connection))


def describe(broker, turns):
    """Returns all that clients can see, once the broker shows everything that `turns` turns have done."""
    def attempt():
        found = state(broker)
        assert (len(found["users"]), len(found["quotas"]), len(found["ACLs"])) == (turns, turns, 2 * turns)
        assert found["topics"][f"turn-{turns}"]["partitions"] == 2 and "deleted" not in found["topics"]
        assert found["transactions"]["transaction_state"] == "CompleteAbort"
        return found

    found = proc.eventually(attempt)
    features = json.loads(tools.chronik("cluster", "features", "-o", "json", "-b", broker.bootstrap))["features"]
    found["features"] = {feature["name"]: feature["level"] for feature in features if feature["level"]}
    found["records"] = proc.eventually(lambda: records(broker, found["topics"]), retry_on=KafkaException)
    assert [record[3] for record in found["records"]["unfinished"]] == [f"committed {n + 1}" for n in range(turns)]
    assert sorted({record[3] for record in found["records"]["payments"]}) == [
        f"committed {n + 1} {number}" for n in range(turns) for number in (0, 2)]
    _check_logins(broker, turns)
    return found


def _call(connection, name, version, /, **values):
    """Sends a request, and fails if the response has an error code anywhere."""
    def without_errors(value):
        if isinstance(value, dict):
            assert not value.get("error_code"), f"{name}: {value}"
            return {key: without_errors(one) for key, one in value.items() if not key.startswith("error_")}
        return [without_errors(one) for one in value] if isinstance(value, list) else value

    return without_errors(connection.call(name, version, **values))


def _sorted(value):
    """Sorts all lists, since the protocol promises no order."""
    if isinstance(value, dict):
        return {key: _sorted(one) for key, one in value.items()}
    return sorted(map(_sorted, value), key=repr) if isinstance(value, list) else value


def _metadata(connection):
    metadata = _call(connection, "Metadata", 12)
    topics = {one["name"]: {"id": one["topic_id"].hex(), "partitions": len(one["partitions"])}
              for one in metadata["topics"] if not one["name"].startswith("__")}
    resources = [{"resource_type": kind, "resource_name": name}
                 for kind, name in [(BROKER, ""), *((TOPIC, name) for name in topics)]]
    settings = [(resource["resource_name"], one["name"], one["value"])
                for resource in _call(connection, "DescribeConfigs", 4, resources=resources)["results"]
                for one in resource["configs"] if one["config_source"] == OWN_SOURCE[resource["resource_type"]]]
    return {"cluster id": metadata["cluster_id"], "topics": topics,
            "settings": [f"{name}: {key}={value}" for name, key, value in settings if key not in FORMER_KEYS],
            "former settings": [f"{name}: {key}={value}" for name, key, value in settings if key in FORMER_KEYS]}


def _groups(connection):
    groups = _call(connection, "ListGroups", 4)["groups"]
    for group in groups:
        offsets = _call(connection, "OffsetFetch", 7, group_id=group["group_id"], require_stable=True)
        group["offsets"] = offsets["topics"]
    [payer] = _call(connection, "DescribeTransactions", 0, transactional_ids=["payer"])["transaction_states"]
    return {"groups": groups,
            "transactions": {key: payer[key] for key in ("producer_id", "producer_epoch", "transaction_state")}}


def _security(connection):
    anything = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1)
    resources = _call(connection, "DescribeAcls", 3, **anything)["resources"]
    return {"ACLs": [{"name": resource["resource_name"], "pattern": resource["pattern_type"], **acl}
                     for resource in resources for acl in resource["acls"]],
            "users": _call(connection, "DescribeUserScramCredentials", 0)["results"],
            "quotas": _call(connection, "DescribeClientQuotas", 1)["entries"]}


def records(broker, topics):
    """Returns topic -> committed records. Of a compacted topic it has only the last value of each key."""
    reader = client.consumer(broker.bootstrap, **SHORT_BACKOFFS, **{
        "enable.partition.eof": True, "check.crcs": True, "auto.offset.reset": "error", "fetch.wait.max.ms": 20})
    unread, found = {(name, at) for name in topics for at in range(topics[name]["partitions"])}, {}
    with contextlib.closing(reader):
        reader.assign([TopicPartition(name, at, client.watermarks(reader, name, at)[0]) for name, at in unread])
        while unread:
            message = reader.poll(proc.DEADLINE)
            assert message is not None, f"not read to the end: {unread}"
            if message.error() and message.error().code() != KafkaError._PARTITION_EOF:
                raise KafkaException(message.error())
            if message.error():
                unread.discard((message.topic(), message.partition()))
                continue
            key, value = (None if text is None else text.decode() for text in (message.key(), message.value()))
            is_table = message.topic().endswith("table")
            # A cleaner gives the messages of format 0 a timestamp type.
            more = [] if is_table else [*message.timestamp(), repr(message.headers())]
            identity = key if is_table else (message.partition(), message.offset())
            found.setdefault(message.topic(), {})[identity] = [message.partition(), message.offset(), key, value, *more]
    return {name: sorted(record for record in records.values() if record[3] is not None)
            for name, records in found.items()}


def _check_logins(broker, turns):
    for turn in range(1, turns + 1):
        login = client.sasl(f"user-{turn}", "secret")
        admin = client.admin_client(broker.address("SECURED"), **login, **SHORT_BACKOFFS)
        visible = set(admin.list_topics(timeout=proc.DEADLINE).topics)
        assert visible == {f"turn-{other}" for other in range(1, turns + 1) if other != turn + 1}
