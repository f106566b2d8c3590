"""Transactions: Kafka's Java client (the newer protocol), librdkafka (the older one), and Kafka's own tools and copier.

What is expected is what Apache Kafka 4.3.1 does; `clients/run transactions --broker kafka` shows that it holds there.
"""
import contextlib
import pathlib
import random
import re
import subprocess
import tempfile
import time

from harness import install, proc, transactions
from harness.checks import contains, equal
from harness.client import create_topic, read_committed
from harness.tools import Tools
from harness.tools import run as run_tool
from harness.transactions import java_command

NEEDS = ("kafka", "python")
COPIERS = 2
PROPERTIES = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": "500"}


def run(ctx):
    broker = ctx.broker if ctx.kind == "remote" else ctx.own_broker(properties=PROPERTIES).start()
    java(ctx, broker.bootstrap)
    librdkafka(ctx, broker.bootstrap)
    tools(ctx, broker.bootstrap)
    versions(ctx, broker.bootstrap)
    hanging(ctx)
    if not ctx.quick:
        taken_over(ctx)
    killed(ctx)


def java(ctx, boot):
    def client(what, count=0, timeout=180):
        return proc.run(java_command(boot, what, ctx.topic(what), count), timeout=timeout)

    count = 60 if ctx.quick else 2000
    with ctx.check(f"Java: {count} transactions over three partitions, every third aborted; each is read as a whole or not at all"):
        contains(client("commit", count), f"{count} transactions")
    records = 2000 if ctx.quick else 100_000
    with ctx.check(f"Java: {records} records copied exactly, with their offsets in transactions that are aborted at random"):
        contains(client("copy", records), f"{records} copied")
    with ctx.check("Java: a producer fences its predecessor"):
        contains(client("fence"), "fenced")
    with ctx.check("Java: a producer goes on after its transaction took too long"):
        client("timeout")


def librdkafka(ctx, boot):
    from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

    topic, group = ctx.topic("librdkafka"), ctx.topic("group")

    def producer(**options):
        made = Producer({"bootstrap.servers": boot, "transactional.id": topic, **options})
        made.init_transactions(30)
        return made

    with ctx.check("librdkafka: commits, aborts, and offsets in transactions"):
        p = producer()
        consumer = Consumer({"bootstrap.servers": boot, "group.id": group, "auto.offset.reset": "earliest",
                             "isolation.level": "read_committed", "enable.auto.commit": False})
        for number, commits in enumerate([True, False, True]):
            p.begin_transaction()
            p.produce(topic, b"%d" % number, partition=0)
            p.send_offsets_to_transaction([TopicPartition(topic, 0, number + 1)], consumer.consumer_group_metadata(), 30)
            p.commit_transaction(30) if commits else p.abort_transaction(30)
        equal(consumer.committed([TopicPartition(topic, 0)], 30)[0].offset, 3, "committed offset")
        consumer.assign([TopicPartition(topic, 0, 0)])
        found = [message.value() for message in consumer.consume(2, 30)]
        equal(found, [b"0", b"2"], "committed records")
        consumer.close()
    with ctx.check("librdkafka: a producer fences its predecessor"):
        p.begin_transaction()
        p.produce(topic, b"late", partition=0)
        p.flush(30)
        producer()
        try:
            p.commit_transaction(30)
            raise AssertionError("it was committed")
        except KafkaException as error:
            assert error.args[0].fatal(), error


def left_open(boot, topic):
    """A producer, named as the topic, that has one record in an open transaction."""
    from confluent_kafka import Producer

    p = Producer({"bootstrap.servers": boot, "transactional.id": topic, "transaction.timeout.ms": 600_000, "log_level": 0})
    p.init_transactions(60)
    p.begin_transaction()
    p.produce(topic, b"open", partition=0)
    equal(p.flush(60), 0, "records not written")
    return p


def tools(ctx, boot):
    tool, topic = Tools(boot), ctx.topic("tools")
    left_open(boot, topic)
    with ctx.check("kafka-transactions list, describe and describe-producers show an open transaction"):
        assert re.search(rf"{topic}\s+\d+\s+\d+\s+Ongoing", tool("transactions", "list")), tool("transactions", "list")
        contains(tool("transactions", "describe", "--transactional-id", topic), "Ongoing", f"{topic}-0")
        out = tool("transactions", "describe-producers", "--topic", topic, "--partition", "0")
        assert re.search(r"\d+\s+0\s+-1\s+0\s+\d+\s+0\s*$", out.strip()), out
    with ctx.check("kafka-transactions forceTerminateTransaction ends it"):
        tool("transactions", "forceTerminateTransaction", "--transactionalId", topic)
        contains(tool("transactions", "describe", "--transactional-id", topic), "Empty")


def versions(ctx, boot):
    if ctx.kind == "remote":
        return
    with ctx.check("transaction.version goes down and up again while producers of both protocols run"), tempfile.TemporaryDirectory() as folder:
        topic = ctx.topic("versions")
        create_topic(boot, topic, transactions.PARTITIONS)
        producers = [transactions.JavaProducers(boot, topic, pathlib.Path(folder)), transactions.Producer(boot, topic, {})]
        try:
            for verb, level in (("downgrade", 1), ("downgrade", 0), ("upgrade", 2)):
                Tools(boot)("features", verb, "--feature", f"transaction.version={level}")
                now = time.monotonic()
                proc.wait_until("both commit", lambda now=now: all(p.feed() or min(p.heard_of) > now for p in producers))
            for p in producers:
                p.settle()
                equal(p.errors, [], "errors")
            ctx.check.note(transactions.judge(boot, topic, producers))
        finally:
            for p in producers:
                p.close()


def hanging(ctx):
    broker, topic = ctx.own_broker().start(), ctx.topic("hanging")

    def chronik(*words, **options):
        return proc.run([install.chronik_binary(), "transaction", *words, "--bootstrap-server", broker.bootstrap], **options)

    abort = ("abort", "--partition", f"{topic}-0", "--start-offset")
    with ctx.check("chronik transaction why names a living transaction; to abort it in one partition takes --force"):
        left_open(broker.bootstrap, topic)
        contains(chronik("why"), f"{topic}-0: consumers wait at offset 0 for {topic}", f"chronik transaction abort {topic}")
        contains(chronik(*abort, 7, expect="failure"), "no open transaction starts at offset 7")
        contains(chronik(*abort, 0, expect="failure"), "is alive", "--force")
        contains(chronik(*abort, 0, "--force"), "warning", "aborted")
    with ctx.check("a transaction that its coordinator has forgotten is found, and aborted by the command that is shown"):
        left_open(broker.bootstrap, topic)
        Tools(broker.bootstrap)("topics", "--delete", "--topic", "__transaction_state")
        shown = proc.wait_until("it hangs", lambda: re.search(r"to end it: chronik transaction (.*)", chronik("why", topic, expect=None)))
        chronik(*shown[1].split())
        contains(chronik("why", topic), "no open transaction")
        equal(list(read_committed(broker.bootstrap, topic)), [], "committed records")


def taken_over(ctx):
    from confluent_kafka import KafkaException

    one_log = {"transaction.state.log.num.partitions": "1"}
    kafka = ctx.broker_of("kafka", properties=one_log).start()
    other = ctx.own_broker(properties=one_log, directory=kafka.directory, ports=(kafka.port, kafka.controller_port))
    boot = kafka.bootstrap
    for before, after in ((kafka, other), (other, kafka)):
        with ctx.check(f"transactions that were open when {before.kind} stopped are committed and aborted by {after.kind}"):
            kept, dropped = ctx.topic("kept"), ctx.topic("dropped")
            # A refusal leaves a record in Chronik's log that Kafka does not write.
            fenced = left_open(boot, successor := ctx.topic("fenced"))
            left_open(boot, successor)
            with contextlib.suppress(KafkaException):
                fenced.commit_transaction(30)
            commits, aborts = left_open(boot, kept), left_open(boot, dropped)
            before.stop()
            after.start()
            transactions.insist(commits.commit_transaction)
            transactions.insist(aborts.abort_transaction)
            # Only a reader that has got past the aborted record sees this one.
            transactions.insist(left_open(boot, dropped).commit_transaction)
            for topic, offset in ((kept, 0), (dropped, 2)):
                found = proc.wait_until("a committed record", lambda topic=topic: [m.offset() for m in read_committed(boot, topic)])
                equal(found, [offset], f"committed offsets of {topic}")
    kafka.stop()


def killed(ctx):
    """Three nodes, of which one after the other is killed while a topic is copied."""
    kills, records = (3, 20_000) if ctx.quick else (30, 400_000)
    properties = {"min.insync.replicas": "2", "default.replication.factor": "3", "offsets.topic.replication.factor": "3",
                  "transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2", **PROPERTIES}
    cluster = ctx.own_cluster(properties=properties).start()
    rng = random.Random(ctx.seed)
    with ctx.check(f"Java: {records} records copied exactly while nodes are killed {kills} times, seed {ctx.seed}"):
        copying = proc.spawn(java_command(cluster.bootstrap, "copy", ctx.topic("killed"), records), text=True,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        try:
            shown = [copying.stdout.readline()]
            while "copying" not in shown[-1]:
                assert shown[-1], "".join(shown)
                shown.append(copying.stdout.readline())
            for _ in range(kills):
                time.sleep(rng.uniform(0.2, 2))
                victim = cluster.nodes[rng.choice([1, 2, 3])]
                victim.kill()
                time.sleep(rng.uniform(0.2, 2))
                victim.launch()
                victim.wait()
            out = "".join(shown) + copying.communicate(timeout=300)[0]
            equal(copying.returncode, 0, f"exit code; it said {out[-3000:]}")
            ctx.check.note(out.strip().splitlines()[-1])
        finally:
            proc.kill_group(copying)
    copier(ctx, cluster, rng)
    with ctx.check("kafka-dump-log --transaction-log-decoder reads what coordinators wrote"):
        dumped(cluster)


def copier(ctx, cluster, rng):
    """Kafka's own TransactionalMessageCopier, as its system tests use it: one for each partition, aborting at random."""
    kills, records = (3, 3_000) if ctx.quick else (30, 60_000)
    source, target = ctx.topic("numbers"), ctx.topic("copies")
    with ctx.check(f"TransactionalMessageCopier: {records} numbers per partition copied exactly while copiers and nodes are killed {kills} times, "
                   f"seed {ctx.seed}"):
        seed_numbers(cluster.bootstrap, source, target, records)

        def start(partition):
            with open(cluster.directory / f"copier-{partition}.log", "ab") as log:
                return proc.spawn(
                    ["java", "-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{install.kafka_home()}/libs/*",
                     "org.apache.kafka.tools.TransactionalMessageCopier", "--broker-list", cluster.bootstrap, "--input-topic", source,
                     "--input-partition", partition, "--output-topic", target, "--consumer-group", target, "--transactional-id", f"{target}-{partition}",
                     "--transaction-size", records // 100, "--transaction-timeout", 10_000, "--enable-random-aborts", "--use-group-metadata"],
                    stdout=log, stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL)

        running = {partition: start(partition) for partition in range(COPIERS)}
        try:
            for at in range(kills):
                time.sleep(rng.uniform(0.5, 4))
                if at % 2 == 0:
                    victim = rng.choice(sorted(running))
                    proc.kill_group(running[victim])
                    running[victim].wait()
                    running[victim] = start(victim)
                else:
                    victim = cluster.nodes[rng.choice([1, 2, 3])]
                    victim.kill()
                    time.sleep(rng.uniform(0, 2))
                    victim.launch()
                    victim.wait()
            ended = 0
            for partition in running:
                # A copier that was fenced or failed ends, and is started again here.
                while running[partition].wait(300) != 0:
                    ended += 1
                    assert ended < 50, (cluster.directory / f"copier-{partition}.log").read_text(errors="replace")[-3000:]
                    running[partition] = start(partition)
        finally:
            for one in running.values():
                proc.kill_group(one)
        found = read_numbers(cluster.bootstrap, target)
        for partition in range(COPIERS):
            equal(found[partition] == list(range(records)), True, f"partition {partition} has each number once, in order")
        ctx.check.note(f"copiers that ended by themselves and were started again: {ended}")


def seed_numbers(boot, source, target, records):
    from confluent_kafka import Producer
    from confluent_kafka.admin import AdminClient, NewTopic

    admin = AdminClient({"bootstrap.servers": boot})
    for one in admin.create_topics([NewTopic(topic, COPIERS, 3) for topic in (source, target)]).values():
        one.result(60)
    producer = Producer({"bootstrap.servers": boot, "enable.idempotence": True, "queue.buffering.max.messages": 1_000_000})
    for number in range(records):
        for partition in range(COPIERS):
            producer.produce(source, b"%d" % number, partition=partition)
        producer.poll(0)
    equal(producer.flush(120), 0, "numbers not written")


def read_numbers(boot, topic):
    """Partition -> the numbers in it, as a reader of committed records gets them."""
    found = {partition: [] for partition in range(COPIERS)}
    for message in read_committed(boot, topic):
        found[message.partition()].append(int(message.value()))
    return found


def dumped(cluster):
    """Every record of the coordinators' log can be read by Kafka and by Chronik."""
    node = cluster.nodes[1]
    node.stop()
    logs = [log for log in sorted(node.data.glob("__transaction_state-*/*.log")) if log.stat().st_size]
    assert logs, "no coordinator has written anything"
    out = run_tool("dump-log", "--transaction-log-decoder", "--files", ",".join(map(str, logs)))
    # Ongoing, prepared and complete, committed and aborted: `TransactionState` in numbers.
    states = set(re.findall(r'"transactionStatus":(\d)', out))
    assert {"1", "2", "3", "4", "5"} <= states, f"{states}\n{out[:1500]}"
    assert not re.search(r"exception|error|corrupt|unknown", out, re.I), out[-1500:]
