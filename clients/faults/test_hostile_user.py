"""A hostile but authorized user, drawn at random, on three nodes with every service on.

He owns a prefix of topics, groups, transactional ids and subjects. He draws extreme values for every key of topics and
groups, and then uses the topic or group. His records, schemas, names and groups are extreme in depth, width and length.

No node may end or log an error, no leader may change, memory must stay within the bound in docs/operate/capacity.md,
and another user must wait less than a second on every node. Refusing everything does not pass either.
CHRONIK_HOSTILE_SECONDS sets the duration. The seed decides each thread's draws, but not how the threads interleave.
"""

import collections
import contextlib
import http.client
import itertools
import multiprocessing
import os
import random
import threading
import time

import pytest

from faults import hostile_values
from faults.hostile_groups import User
from faults.hostile_topics import LISTENER, STEP_SECONDS, USER, error_codes
from harness import client, proc, shares
from harness.brokers import AUTHORIZER, NODES, REPLICATED
from harness.options import options, shortened, sized
from harness.protocol import Connection
from harness.registry import Registry
from tiered import tiering

pytestmark = [pytest.mark.chronik_only, pytest.mark.timed, pytest.mark.search]
SECONDS = float(os.environ.get("CHRONIK_HOSTILE_SECONDS", sized(6, shortened(600, 90))))
THREADS = 3
# The budget of the services, 256 MiB beside it, and `queued.max.request.bytes`.
MEMORY_MIB_MAX = 512 + 256 + 256
WAIT_MAX = sized(30, 1)
USERS = f'x.PlainLoginModule required user_{USER}="{USER}" user_alice="alice";'
PROPERTIES = {
    **AUTHORIZER, **REPLICATED, **shares.PROPERTIES, **tiering.QUICK, "super.users": "User:ANONYMOUS",
    "min.insync.replicas": 1, "sasl.enabled.mechanisms": "PLAIN", "chronik.audit.reads": "*",
    "listener.name.login.plain.sasl.jaas.config": USERS,
    "log.retention.check.interval.ms": 1000, "log.cleaner.backoff.ms": 1000,
    "transaction.state.log.num.partitions": 3, "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
    # No leader may change, and in the short form other suites can starve a node for seconds.
    **sized({"controller.quorum.fetch.timeout.ms": 30_000, "controller.quorum.request.timeout.ms": 30_000,
             "broker.session.timeout.ms": 60_000}, {}),
}
WEIGHTS = {"step_topic_settings": 8, "step_records": 3, "step_queue": 4, "step_schemas": 2, "step_consumer_group": 2}
STEPS = [name for name in dir(User) if name.startswith("step_")]
# Of each of these kinds, at least a fifth must be accepted. The value is a step that draws it.
ESSENTIAL = {
    "topic": "step_topic_settings", "topic setting": "step_topic_settings", "group setting": "step_queue",
    "batch": "step_records", "fetch": "step_records", "consumer member": "step_consumer_group",
    "share member": "step_share_group", "classic member": "step_classic_group",
    **sized({}, {"streams member": "step_streams_group", "acknowledgement": "step_queue", "schema": "step_schemas",
                 "offset commit": "step_offsets", "transaction": "step_transaction",
                 "HTTP write": "step_http_records", "console page": "step_console", "telemetry": "step_telemetry"}),
}
# One step can draw hundreds of members beyond a limit, so a kind fails only after this many of its steps.
STEPS_FOR_VERDICT = 40
PROBES = ["produce", "fetch", "offset commit", "/livez"]


class Run:
    """What the user's threads share."""

    def __init__(self, nodes):
        self.nodes, self.began, self.stopping, self.failures = nodes, time.monotonic(), threading.Event(), []
        self.drawn, self.accepted, self.spent = (collections.Counter() for _ in range(3))
        self.refusals, self.accepted_keys = collections.defaultdict(collections.Counter), set()
        topic_keys, group_keys = hostile_values.read_keys()
        kinds = collections.defaultdict(list)
        for key in group_keys:
            family = hostile_values.family(key.name)
            kinds[family if family in ("consumer", "streams") else "share"].append(key)
        self.decks = {kind: hostile_values.Deck(keys) for kind, keys in {"topic": topic_keys, **kinds}.items()}
        self.untried = random.Random(options.seed).sample(STEPS, len(STEPS))
        self.users = [User(self, random.Random(f"{options.seed}/{number}"), number) for number in range(THREADS)]

    def seconds(self):
        return time.monotonic() - self.began

    def keys_per_step(self, rng):
        """Few keys at a time hide each other less, but a short run must get through all of them."""
        return rng.randint(1, 3) if options.long and self.seconds() < SECONDS else 8

    def count(self, kind, code):
        self.accepted[kind] += not code
        self.refusals[kind].update([code] * bool(code))

    def rarely_accepted(self):
        # A few draws may all be unlucky.
        return [kind for kind in ESSENTIAL if self.accepted[kind] * 5 < self.drawn[kind] - 10 or not self.drawn[kind]]

    def next_step(self, rng):
        """Returns any step while there is time, and afterwards those that a key or an essential kind still needs."""
        with contextlib.suppress(IndexError):
            return self.untried.pop()
        if self.seconds() < SECONDS:
            return rng.choices(STEPS, [WEIGHTS.get(step, 1) for step in STEPS])[0]
        steps = {"topic": "step_topic_settings", "share": "step_queue"}
        needed = [steps.get(kind, f"step_{kind}_group") for kind, deck in self.decks.items() if not deck.has_dealt_all]
        needed += [step for step in map(ESSENTIAL.get, self.rarely_accepted()) if self.drawn[step] < STEPS_FOR_VERDICT]
        return next(iter(needed), None)

    def act(self, user):
        try:
            while not self.stopping.is_set() and (step := self.next_step(user.rng)):
                user.deadline = time.monotonic() + STEP_SECONDS
                self.drawn[step] += 1
                self.spent[step] -= time.monotonic()
                try:
                    getattr(user, step)()
                    user.delete_oldest()
                    self.count(step, 0)
                except (OSError, http.client.HTTPException) as error:
                    # A node may close the connection of a request beyond its limits, and may let its sender wait.
                    user.note(f"{step} ends with {error!r}")
                    self.count(step, type(error).__name__)
                    user.disconnect()
                self.spent[step] += time.monotonic()
        except Exception as error:
            self.failures.append(error)

    def last_steps(self, count=25):
        return "\n".join(note for user in self.users for note in list(user.notes)[-count:])

    def report(self):
        print(f"\n{'kind':26}{'drawn':>8}{'accepted':>10}  most frequent refusals")
        for kind, drawn in sorted(self.drawn.items()):
            print(f"{kind:26}{drawn:8}{self.accepted[kind]:10}  {dict(self.refusals[kind].most_common(4)) or ''}")
        print("seconds:", {step: round(spent) for step, spent in self.spent.items() if spent > 0})
        keys = {key.name for deck in self.decks.values() for key in deck.keys}
        print(f"{len(self.accepted_keys)} of {len(keys)} keys took a value; not {sorted(keys - self.accepted_keys)}")
        return len(self.accepted_keys) / len(keys)


def bystander(node, index, group, stop, waits):
    """Another user, in a process of her own. `waits` gets her longest wait for each of PROBES."""
    kafka = Connection(node.address(LISTENER), "alice")
    page = http.client.HTTPConnection(node.console.removeprefix("http://"), timeout=60)
    fetched = [{"topic": "orders", "partitions": [{"partition": index, "partition_max_bytes": 1000}]}]
    committed = [{"name": "orders", "partitions": [{"partition_index": index}]}]

    def is_live():
        page.request("GET", "/livez")
        (response := page.getresponse()).read()
        return response.status == 200

    probes = [lambda: not kafka.produce("orders", index, 30_000),
              lambda: not any(error_codes(kafka.call("Fetch", 4, replica_id=-1, max_bytes=1000, topics=fetched))),
              lambda: not any(error_codes(kafka.call("OffsetCommit", 8, group_id=group, topics=committed,
                                                     generation_id_or_member_epoch=-1))), is_live]
    while not stop.wait(0.1):
        for at, probe in enumerate(probes):
            began = time.monotonic()
            assert probe(), f"{PROBES[at]} has failed on {node.bootstrap}"
            waits[at] = max(waits[at], time.monotonic() - began)


def start_cluster(servers):
    cluster = servers.cluster(PROPERTIES | tiering.folder(servers), listeners={LISTENER: "SASL_PLAINTEXT"})
    for node in cluster.nodes.values():
        node.with_console().with_registry().properties["chronik.audit.log"] = node.directory / "audit.jsonl"
    admin = Connection(cluster.start().nodes[1].bootstrap)
    prefix, topic, group, transaction = hostile_values.PREFIX, 2, 3, 5
    owned = [(USER, topic, prefix), (USER, topic, f"dlq.{prefix}"), (USER, group, prefix), (USER, transaction, prefix),
             ("alice", topic, "orders"), ("alice", group, "orders")]
    rules = [{"resource_type": kind, "resource_name": name, "resource_pattern_type": 4, "principal": f"User:{user}",
              "host": "*", "operation": 2, "permission_type": 3} for user, kind, name in owned]
    assert not any(error_codes(admin.call("CreateAcls", 2, creations=rules)))
    layout = [{"partition_index": at, "broker_ids": NODES[at:] + NODES[:at]} for at in range(len(NODES))]
    assert not any(error_codes(admin.call("CreateTopics", 7, timeout_ms=60_000, topics=[
        {"name": "orders", "num_partitions": -1, "replication_factor": -1, "assignments": layout}])))
    shares.configure(cluster.bootstrap, 16, "all", {"metrics": "*"})
    proc.eventually(lambda: Registry(cluster.nodes[1].registry, "alice:alice").register("orders-value", '"int"'))
    return cluster


def start_bystanders(servers, cluster, stop):
    """Starts one for each node, with a partition that it leads and a group that it coordinates."""
    groups, bystanders = {}, {}
    for name in itertools.takewhile(lambda _: len(groups) < len(NODES), (f"orders-{at}" for at in range(1000))):
        groups[client.coordinator_of(cluster.bootstrap, name)] = name
    client.wait_in_sync(cluster)
    for index, (id_, node) in enumerate(cluster.nodes.items()):
        proc.wait_until("the coordinator has loaded", lambda: not client.ask_any(
            node.bootstrap, "OffsetFetch", 7, group_id=groups[id_])["error_code"])
        waits = multiprocessing.Array("d", len(PROBES))
        process = multiprocessing.Process(target=bystander, args=(node, index, groups[id_], stop, waits), daemon=True)
        process.start()
        servers.defer(process.kill)
        bystanders[id_] = process, waits
    return bystanders


def leader_epochs(node):
    """Returns the epochs of the quorum and of all partitions, except those that still have their first leader."""
    with (connection := Connection(node.bootstrap)).socket:
        quorum = connection.call("DescribeQuorum", 0, topics=[{"topic_name": "__cluster_metadata", "partitions": [{}]}])
        topics = connection.call("Metadata", 7)["topics"]
    epochs = {(topic["name"], one["partition_index"]): one["leader_epoch"]
              for topic in topics for one in topic["partitions"] if one["leader_epoch"] > 0}
    return epochs | {"quorum": quorum["topics"][0]["partitions"][0]["leader_epoch"]}


def watch(run, threads, bystanders):
    """Checks the nodes until the threads end. Returns each new record of waiting or memory that is beyond its bound."""
    epochs, checked, worst, excesses = leader_epochs(run.nodes[1]), 0, {}, []
    while True:
        is_over = not any(thread.is_alive() for thread in threads)
        for id_, node in run.nodes.items():
            node.assert_alive()
            assert not [line for line in node.new_lines() if " ERROR " in line or "panicked" in line], node.errors()
            process, waits = bystanders[id_]
            figures = [("MiB", proc.memory_kib(node.pid, "VmHWM") // 1024, MEMORY_MIB_MAX),
                       *((f"s for {probe}", round(wait, 2), WAIT_MAX) for probe, wait in zip(PROBES, waits))]
            for unit, figure, bound in figures:
                if figure >= bound and figure > worst.get(unit, 0):
                    worst[unit] = figure
                    excesses.append(f"{figure} {unit} on node {id_} at {run.seconds():.1f} s")
                    print(f"{excesses[-1]}, after\n{run.last_steps(4)}")
            assert worst.get("MiB", 0) < 3 * MEMORY_MIB_MAX, excesses
            assert process.is_alive(), f"the other user was not served by node {id_}"
        if run.failures:
            raise run.failures[0]
        if is_over or run.seconds() > checked + 5:
            # Without a majority there is no answer, and the next round names the node that has ended.
            with contextlib.suppress(*[] if is_over else [OSError, IndexError]):
                assert leader_epochs(run.nodes[1]) == epochs, "a leader has changed"
            checked = run.seconds()
        if is_over:
            return excesses
        time.sleep(0.25)


def test_one_user_harms_no_node_and_no_other_user(servers):
    cluster, stop = start_cluster(servers), multiprocessing.Event()
    bystanders = start_bystanders(servers, cluster, stop)
    run, machine_cpu = Run(cluster.nodes), proc.machine_cpu_seconds()
    servers.defer(run.stopping.set)
    threads = [threading.Thread(target=run.act, args=[user], daemon=True) for user in run.users]
    for thread in threads:
        thread.start()
    try:
        excesses = watch(run, threads, bystanders)
    except BaseException:
        print(f"seed {options.seed} has failed after {run.seconds():.0f} s. The last steps:\n{run.last_steps()}")
        raise
    finally:
        run.stopping.set()
        stop.set()
        share_of_keys = run.report()
    for id_, node in cluster.nodes.items():
        waits = {probe: round(wait, 2) for probe, wait in zip(PROBES, bystanders[id_][1])}
        print(f"node {id_}: {proc.memory_kib(node.pid, 'VmHWM') // 1024} MiB, {proc.cpu_seconds(node.pid):.0f} CPU s, "
              f"longest waits {waits}")
    print(f"{run.seconds():.0f} s, in which the machine used {proc.machine_cpu_seconds() - machine_cpu:.0f} CPU s")
    assert not excesses, f"seed {options.seed}"
    assert run.rarely_accepted() == []
    assert share_of_keys > sized(0.6, 0.9)
