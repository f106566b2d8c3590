"""Offsets, share groups, transactional ids, ACLs and schemas follow a mirror's source until they have moved."""

import concurrent.futures
import json
import time
import urllib.error
import urllib.request

import pytest
from confluent_kafka import KafkaException, Producer, TopicPartition

from harness import brokers, client, install, proc, tools
from harness.asserts import assert_contains
from harness.protocol import batch
from harness.registry import Registry
from mirror import sites
from mirror.switch import Switch

pytestmark = [pytest.mark.chronik_only, pytest.mark.long]

LOADING, UNKNOWN_MEMBER_ID = 14, 25


def write(cluster, topic, count):
    client.produce(cluster.bootstrap, topic, [{"value": str(at)} for at in range(count)])


def ask(cluster, group, api, version, **values):
    address = cluster.nodes[client.coordinator_of(cluster.bootstrap, group)].bootstrap
    return client.ask_any(address, api, version, **values)


def commit(cluster, group, topic, offset):
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
    proc.wait_until("the commit is accepted", lambda: ask(
        cluster, group, "OffsetCommit", 3, group_id=group, generation_id_or_member_epoch=-1, retention_time_ms=-1,
        topics=topics)["topics"][0]["partitions"][0]["error_code"] == 0)


def offsets(cluster, group):
    """Returns topic -> offset. A request that names no topic does not make a broker ask the source."""
    def attempt():
        response = ask(cluster, group, "OffsetFetch", 3, group_id=group, topics=None)
        assert response["error_code"] == 0
        return {one["name"]: one["partitions"][0]["committed_offset"] for one in response["topics"]}

    return proc.eventually(attempt)


def first_offset(cluster, group, topic):
    """Joins the group, and returns the offset of the first record that it gets. It commits nothing."""
    reader = client.consumer(cluster.bootstrap, **{
        "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    reader.subscribe([topic])
    message = proc.wait_until("a record arrives", lambda: reader.poll(0.1) is not None and reader.position(
        reader.assignment()))
    reader.close()
    return message[0].offset - 1


def pass_round(mirror, source, topic):
    """Waits until all that is committed at the source now has been looked at."""
    commit(source, group := client.unique("witness"), topic, 1)
    mirror.wait_until("a round has passed", lambda: offsets(mirror.target, group) == {topic: 1})


@pytest.mark.parametrize("release", ["chronik", "1.1.1", install.KAFKA_VERSION])
def test_offsets_follow_until_their_group_has_come(servers, release):
    source = (sites.site(servers) if release == "chronik" else sites.kafka_site(servers, release)).start()
    target = sites.site(servers, properties={"group.initial.rebalance.delay.ms": 0}).start()
    for topic in ["orders", "other"]:
        write(source, sites.create_topic(source, topic), 100)
    for group in ["app", "idle", "gone"]:
        commit(source, group, "orders", 40)
    print(tools.chronik("mirror", "check", "--source", source.bootstrap, "-b", target.bootstrap))
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start("orders", "other")
    mirror.wait_until("the groups follow", lambda: offsets(target, "app") == offsets(target, "gone") == {"orders": 40})
    assert ask(source, "gone", "DeleteGroups", 0, groups_names=["gone"])["results"][0]["error_code"] == 0
    mirror.wait_until("the deletion follows", lambda: offsets(target, "gone") == {})
    beat = ask(target, "app", "ConsumerGroupHeartbeat", 1, group_id="app", member_id="a", member_epoch=5)
    assert beat["error_code"] == UNKNOWN_MEMBER_ID

    # A paused topic holds back its own offsets, and a group that needs them.
    mirror("pause", "--topic", "orders")
    write(source, "orders", 100)
    commit(source, "app", "orders", 150)
    pass_round(mirror, source, "other")
    assert offsets(target, "app") == {"orders": 40}
    assert ask(target, "app", "JoinGroup", 2, group_id="app", session_timeout_ms=10_000)["error_code"] == LOADING
    mirror("resume")
    assert first_offset(target, "app", "orders") == 150

    commit(source, "app", "orders", 160)
    target.nodes[1].stop()
    target.nodes[1].start()
    pass_round(mirror, source, "other")
    assert offsets(target, "app") == {"orders": 150}
    print(mirror("describe"))

    source.kill()
    assert first_offset(target, "idle", "orders") == 40


def test_a_failback_rewinds_and_follows_former_groups(servers):
    first, second = [sites.site(servers, properties={"group.initial.rebalance.delay.ms": 0}).start() for _ in "12"]
    write(first, sites.create_topic(first, "orders"), 100)
    assert first_offset(first, "app", "orders") == 0
    commit(first, "app", "orders", 50)
    there = sites.Mirror(second, "first", first.bootstrap)
    there.start("orders")
    there.wait_until("the group follows", lambda: offsets(second, "app") == {"orders": 50})
    there("stop", "--yes")
    write(first, "orders", 100)
    for group in ["app", "local"]:
        commit(first, group, "orders", 200)
    write(second, "orders", 20)
    commit(second, "app", "orders", 110)
    back = sites.Mirror(first, "second", second.bootstrap, "--groups", "app")
    back.start("orders", options=["--failback"])
    back.wait_until("the group follows", lambda: offsets(first, "app") == {"orders": 110})
    assert offsets(first, "local") == {"orders": 100}


def test_a_stop_during_a_recovery_rewinds_groups(servers):
    first, second = sites.site(servers).start(), sites.site(servers, 3).start()
    sites.create_topic(first, "orders", 2)
    client.produce(first.bootstrap, "orders", [{"value": "both", "partition": 0}] * 10)
    there = sites.Mirror(second, "first", first.bootstrap, "--replication-factor", "1")
    there.start("orders")
    there.wait_copied(first, ["orders"])
    there("stop", "--yes")
    client.produce(first.bootstrap, "orders", [{"value": "first", "partition": 0}] * 10)
    commit(first, "app", "orders", 20)
    back = sites.Mirror(first, "second", second.bootstrap, "--groups", "")
    # The recovery cannot end while a partition is offline at the source.
    second.nodes[sites.leaders(second, "orders")[1]].stop()
    back("start", "--topic", "orders", "--failback", "--timeout", "3s", expect=None)
    back.wait_until("the other partition is truncated", lambda: sites.offset(first, "orders", 0, -1) == 10)
    assert offsets(first, "app") == {"orders": 20}
    back("stop", "--yes")
    back.wait_until("the group is moved back", lambda: offsets(first, "app") == {"orders": 10})


def test_what_a_source_appends_after_a_cutover_is_not_followed(servers):
    source, target = sites.site(servers).start(), sites.site(servers).start()
    write(source, sites.create_topic(source, "orders"), 10)
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start("orders")
    mirror.wait_copied(source, ["orders"])
    mirror("cutover", "--yes", "--force")
    write(target, "orders", 10)
    late = Producer({"bootstrap.servers": source.bootstrap, "transactional.id": "late", "log_level": 0})
    late.init_transactions()
    late.begin_transaction()
    late.produce("orders", "refused")
    with pytest.raises(KafkaException, match="MSG_SIZE_TOO_LARGE"):
        late.commit_transaction()
    late.abort_transaction()
    proc.wait_until("the source has a marker", lambda: sites.ends(source, "orders") == [11])
    commit(source, "app", "orders", 11)
    mirror.wait_until("the group follows", lambda: offsets(target, "app"))
    assert offsets(target, "app") == {"orders": 10}

    back = sites.Mirror(source, "new", target.bootstrap)
    back.start("orders", options=["--failback"])
    back.wait_copied(target, ["orders"])
    mirror.wait_until("the first mirror lets go", lambda: mirror.describe()["topics"][0]["state"] == "stopped")
    assert "has grown" not in target.nodes[1].output()


def test_share_groups_acls_and_schemas_follow(servers):
    def chronik(cluster, *arguments):
        return tools.chronik(*arguments, "-b", cluster.bootstrap)

    def set_start(cluster, group, offset):
        topics = [{"topic_name": "orders", "partitions": [{"partition_index": 0, "start_offset": offset}]}]
        proc.wait_until("the reset is accepted", lambda: ask(
            cluster, group, "AlterShareGroupOffsets", 0, group_id=group, topics=topics)["error_code"] == 0)

    def starts(group):
        [found] = ask(target, group, "DescribeShareGroupOffsets", 0, groups=[{"group_id": group}])["groups"]
        return [one["start_offset"] for topic in found["topics"] for one in topic["partitions"]]

    def change_acl(cluster, principal, name, api="CreateAcls"):
        if api == "CreateAcls":
            acl = {"resource_type": 2, "resource_name": name, "resource_pattern_type": 3, "principal": principal}
        else:
            acl = {"resource_type_filter": 2, "resource_name_filter": name, "pattern_type_filter": 3,
                   "principal_filter": principal}
        acls = [{**acl, "host": "*", "operation": 3, "permission_type": 3}]
        client.ask_any(cluster.bootstrap, api, 1, creations=acls, filters=acls)

    def acls():
        found = client.ask_any(target.bootstrap, "DescribeAcls", 1, resource_type_filter=1, resource_name_filter=None,
                               pattern_type_filter=1, principal_filter=None, host_filter=None, operation=1,
                               permission_type=1)
        return {(one["principal"], of["resource_name"]) for of in found["resources"] for one in of["acls"]}

    def registry(cluster, path, schema=None):
        body = schema and json.dumps({"schema": json.dumps(schema)}).encode()
        request = urllib.request.Request(cluster.nodes[1].registry + path, body, {"Content-Type": "application/json"})
        try:
            return json.load(urllib.request.urlopen(request))
        except urllib.error.HTTPError as error:
            return json.load(error)

    properties = {**brokers.AUTHORIZER, "super.users": "User:ANONYMOUS", **sites.SHARES}
    source, target = sites.site(servers, properties=properties), sites.site(servers, properties=properties)
    for cluster in [source, target]:
        cluster.nodes[1].with_registry()
        cluster.start()
    write(source, sites.create_topic(source, "orders"), 100)
    set_start(source, "workers", 30)
    for principal, name in [("User:alice", "*"), ("User:bob", "orders"), ("User:carol", "other")]:
        change_acl(source, principal, name)
    change_acl(target, "User:bob", "orders")
    assert registry(source, "/subjects/a/versions", "string")["id"] == 1
    print(checked := chronik(target, "mirror", "check", "--source", source.bootstrap, "--topic", "orders"))
    assert_contains(checked, "workers", "User:alice", "_schemas")
    assert_contains(tools.chronik("mirror", "check", "--source", target.bootstrap, "-b", target.bootstrap, expect=1),
                    "this cluster's id")

    mirror = sites.Mirror(target, "old", source.bootstrap, "--acls")
    mirror.start("orders", "_schemas")
    mirror.wait_until("the share group follows", lambda: starts("workers") == [30])
    mirror.wait_until("the ACLs follow", lambda: acls() == {
        ("User:alice", "orders"), ("User:alice", "_schemas"), ("User:bob", "orders")})
    change_acl(source, "User:bob", "orders", "DeleteAcls")
    change_acl(source, "User:alice", "*", "DeleteAcls")
    mirror.wait_until("only copies are deleted", lambda: acls() == {("User:bob", "orders")})

    set_start(source, "workers", 60)
    for epoch, more in [(0, {"subscribed_topic_names": ["orders"]}), (-1, {})]:
        proc.wait_until("the heartbeat is accepted", lambda: ask(
            target, "workers", "ShareGroupHeartbeat", 1, group_id="workers", member_id="a", member_epoch=epoch,
            **more)["error_code"] == 0)
    assert starts("workers") == [60]
    set_start(source, "workers", 90)
    pass_round(mirror, source, "orders")
    assert starts("workers") == [60]

    mirror.wait_until("the schema follows", lambda: registry(target, "/subjects") == ["a"])
    mirror("forward")
    assert_contains(registry(target, "/subjects/b/versions", "int")["message"], "read-only", "mirror old")
    assert_contains(mirror("cutover", "--yes", "--force", "--wait", "0s", expect="failure"), "90 at the source, 60")
    print(mirror("cutover", "--yes", "--force", "--exclude", "group:workers"))
    assert registry(target, "/subjects/b/versions", "int")["id"] == 2


@pytest.mark.parametrize("move", ["switch, cutover", "cutover, switch", "stop, switch"])
def test_a_producer_never_commits_half_a_transaction(servers, move):
    switch = Switch(servers, "APP")
    properties = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 200}
    source, target = [sites.site(servers, properties=properties, listeners={"APP": "PLAINTEXT"}) for _ in "12"]
    for cluster in [source, target]:
        switch.advertise(cluster.nodes[1])
        cluster.start()
    switch.lead_to(source.nodes[1])
    sites.create_topic(source, "orders", 2)

    def transact(producer, *writes, begins=True, commits=True):
        if begins:
            producer.begin_transaction()
        for partition, value in writes:
            producer.produce("orders", value, partition=partition)
        producer.commit_transaction(proc.DEADLINE) if commits else producer.flush()

    idle, busy = [Producer({"bootstrap.servers": switch.address, "transactional.id": name, "log_level": 0,
                            "transaction.timeout.ms": timeout}) for name, timeout in [("idle", 60_000), ("busy", 8000)]]
    for producer in [idle, busy]:
        producer.init_transactions()
        transact(producer, (0, "before"))
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start("orders")
    mirror.wait_copied(source, ["orders"])
    mirror("forward")
    transact(busy, (0, "half"), commits=False)
    mirror.wait_copied(source, ["orders"])
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for step in move.split(", "):
            if step == "switch":
                switch.lead_to(target.nodes[1])
                whole = pool.submit(transact, idle, (1, "after"))
                half = pool.submit(transact, busy, (1, "half"), begins=False)
            else:
                print(mirror(step, "--yes"))
    for producer, outcome in [(idle, whole), (busy, half)]:
        if producer is busy or move.startswith("stop"):
            with pytest.raises(KafkaException) as raised:
                outcome.result()
            assert raised.value.args[0].txn_requires_abort(), raised.value
            producer.abort_transaction()
            transact(producer, (1, "after"))
        else:
            outcome.result()
    values = [message.value().decode() for message in client.read_committed(target.bootstrap, "orders")]
    assert sorted(values) == ["after", "after", "before", "before"]


def test_producers_of_two_clusters_with_one_id_stay_apart(servers):
    switch = Switch(servers, "APP")
    source, target = [sites.site(servers, listeners={"APP": "PLAINTEXT"}) for _ in "12"]
    for cluster in [source, target]:
        switch.advertise(cluster.nodes[1])
        cluster.start()
    switch.lead_to(source.nodes[1])
    sites.create_topic(source, "orders", 2)
    # Each is its cluster's first producer.
    moved, local = [Producer({"bootstrap.servers": address, "transactional.id": name, "log_level": 0})
                    for name, address in [("moved", switch.address), ("local", target.bootstrap)]]
    for producer in [moved, local]:
        producer.init_transactions()

    def send_idempotently(cluster, timestamp):
        data = [{"index": 1, "records": batch([(None, b"a")], timestamp, producer=(7, 0, 0))}]
        response = client.ask_any(cluster.bootstrap, "Produce", 9, acks=-1, timeout_ms=30_000,
                                  topic_data=[{"name": "orders", "partition_data": data}])
        return response["responses"][0]["partition_responses"][0]["error_code"]

    assert send_idempotently(source, now := int(time.time() * 1000)) == 0
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start("orders")
    mirror.wait_copied(source, ["orders"])
    mirror("cutover", "--yes", "--force")
    # The first is a retry of the copied batch. The second is another producer's, which takes the id over.
    for timestamp, records in [(now, 1), (now + 1, 2)]:
        assert send_idempotently(target, timestamp) == 0
        assert len(list(client.read_messages(target.bootstrap, "orders"))) == records

    def send_offset(producer, partition):
        producer.begin_transaction()
        producer.produce("orders", "output", partition=0)
        producer.flush()
        producer.send_offsets_to_transaction([TopicPartition("orders", partition, 1)], group, proc.DEADLINE)

    switch.lead_to(target.nodes[1])
    member = client.consumer(target.bootstrap, **{"group.id": "app"})
    group = member.consumer_group_metadata()
    member.close()
    send_offset(local, 0)
    with pytest.raises(KafkaException) as raised:
        send_offset(moved, 1)
    assert raised.value.args[0].txn_requires_abort(), raised.value
    moved.abort_transaction()
    send_offset(moved, 1)
    moved.commit_transaction()
    proc.wait_until("the offset is committed", lambda: sites.committed(target, "app", "orders")[1] == 1)
    assert sites.committed(target, "app", "orders") == [0, 1]


def test_a_schema_id_never_silently_means_two_schemas(servers):
    source, target = sites.site(servers), sites.site(servers)
    for cluster in [source, target]:
        cluster.nodes[1].with_registry()
        cluster.start()
    theirs, ours = (Registry(cluster.nodes[1].registry) for cluster in [source, target])
    for name in "int", "long", "float":
        ours.register(f"{name}-value", f'"{name}"')
    for topic, schema in ("same", '"int"'), ("other", '"string"'):
        theirs.register(f"{sites.create_topic(source, topic)}-value", schema)
    mirror = sites.Mirror(target, "old", source.bootstrap)
    assert_contains(mirror("start", "--topic", "other", expect=1), "schema id 2")
    mirror.start("same")
    assert ours.register("new-value", '"bytes"') > 1_000_000
    theirs.register("same-value", '"double"')
    mirror.wait_until("the new clash is reported", lambda: "schema id 3" in mirror("describe", expect=None))


def test_a_copied_acl_opens_no_local_group(servers):
    properties = {**brokers.AUTHORIZER, "super.users": "User:ANONYMOUS"}
    source, target = [sites.site(servers, properties=properties) for _ in "12"]
    for cluster, topic in (source, "orders"), (target, "salaries"):
        cluster.start()
        sites.create_topic(cluster, topic)
    sites.commit(target, "payroll", "salaries", 0)
    client.ask_any(source.bootstrap, "CreateAcls", 1, creations=[
        {"resource_type": 3, "resource_name": prefix, "resource_pattern_type": 4, "principal": principal, "host": "*",
         "operation": 3, "permission_type": 3} for principal, prefix in [("User:alice", "shop"), ("User:bob", "pay")]])
    mirror = sites.Mirror(target, "old", source.bootstrap, "--acls")
    mirror.start("orders")
    mirror.wait_until("the ACL is reported", lambda: "own payroll" in mirror("describe", expect=None))
    copied = tools.chronik("acl", "list", "-b", target.bootstrap)
    assert "alice" in copied and "bob" not in copied
