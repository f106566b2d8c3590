"""Transactions per second and the time that a commit takes, next to Apache Kafka: three nodes, replication factor 3, Kafka's Java producer.

Both have their default durability: Chronik answers from the disks of all replicas, Kafka from their page caches. The figures are
printed and not judged, since they depend on the machine.
"""
from harness import proc
from harness.checks import Skip
from harness.client import create_topic
from harness.transactions import java_command

NEEDS = ("kafka", "python")
PROPERTIES = {"min.insync.replicas": "2", "transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2"}
# Partitions of a transaction, and producers. The most requests come first: they warm a JVM up.
ROWS = ((1, 16), (1, 1), (100, 1))
SECONDS = {"chronik": 5, "kafka": 15}


def run(ctx):
    if ctx.quick:
        raise Skip("a measurement: in full only")
    for kind in dict.fromkeys((ctx.kind, "kafka")):
        cluster = ctx.own_cluster(kinds=kind, properties=PROPERTIES).start()
        for partitions, producers in ROWS:
            with ctx.check(f"{kind}: partitions in a transaction: {partitions}, producers: {producers}"):
                topic = ctx.topic("rate")
                create_topic(cluster.bootstrap, topic, partitions, replicas=3)
                out = proc.run(java_command(cluster.bootstrap, "rate", topic, SECONDS[kind], partitions, producers), timeout=180)
                rate, median, tail = map(float, out.split()[-3:])
                ctx.check.note(f"{rate:,.0f} transactions/s, commit p50 {median:.2f} ms, p99 {tail:.2f} ms")
        for node in cluster.nodes.values():
            node.kill()
