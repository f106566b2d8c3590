"""Twenty clients register schemas through three nodes, while the leader of `_schemas` is killed again and again."""

import concurrent.futures
import http.client
import itertools
import json
import random
import signal
import threading

import pytest

from harness import client, proc
from harness.brokers import REPLICATED
from harness.options import options, shortened, sized
from harness.registry import Registry

pytestmark = [pytest.mark.chronik_only, pytest.mark.search]
CLIENTS = 20


def test_no_id_is_given_twice_and_nothing_acknowledged_is_lost(servers):
    cluster = servers.cluster(REPLICATED)
    urls = [node.with_registry().registry for node in cluster.nodes.values()]
    cluster.start()
    Registry(urls[0]).register("first", '"int"')
    client.wait_in_sync(cluster)
    acknowledged, done = [], threading.Event()

    def register(number):
        rng, registries = random.Random(options.seed + number), [Registry(url) for url in urls]
        for count in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
            # Two clients share each subject, and every schema is another.
            subject = f"subject-{number // 2}-{count // 10}"
            schema = json.dumps({"type": "int", "by": f"{number}-{count}"}, separators=(",", ":"))
            try:
                path = f"/subjects/{subject}/versions"
                status, answer = rng.choice(registries).send("POST", path, {"schema": schema})
                assert status in (200, 500), answer
                if status == 200:
                    acknowledged.append((subject, answer["version"], answer["id"], schema))
                    # Any node must know an id as soon as one has acknowledged it.
                    status, read = rng.choice(registries).send("GET", f"/schemas/ids/{answer['id']}")
                    assert status == 500 or read.get("schema") == schema, read
            except (OSError, http.client.HTTPException):
                done.wait(0.01)

    def wait_for_progress():
        goal = len(acknowledged) + 100
        proc.wait_until("more schemas are registered",
                        lambda: len(acknowledged) >= goal or any(c.done() for c in clients))

    kills = sized(2, shortened(30, 10))
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(register, number) for number in range(CLIENTS)]
        try:
            for _ in range(kills):
                wait_for_progress()
                leader = cluster.nodes[client.partitions_of(cluster.bootstrap, "_schemas")["_schemas", 0].leader]
                leader.kill()
                wait_for_progress()
                leader.start()
                client.wait_in_sync(cluster)
        finally:
            done.set()
        for one in clients:
            one.result()

    written = [json.loads(message.value()) for message in client.read_messages(cluster.bootstrap, "_schemas")]
    written = [(value["subject"], value["version"], value["id"], value["schema"]) for value in written]
    assert [schema_id for _, _, schema_id, _ in written] == list(range(1, len(written) + 1))
    assert len({(subject, version) for subject, version, _, _ in written}) == len(written)
    assert set(acknowledged) <= set(written)
    for url in urls:
        assert Registry(url).ask("GET", f"/schemas/ids/{len(written)}?fetchMaxId=true")["maxId"] == len(written)
    print(f"{len(acknowledged)} registrations acknowledged, {len(written)} written, {kills} leaders killed")


def test_a_leader_that_was_paused_does_not_deny_a_newer_schema(servers):
    cluster = servers.cluster(REPLICATED)
    registries = {id_: Registry(node.with_registry().registry) for id_, node in cluster.nodes.items()}
    cluster.start()
    registries[1].register("first", '"int"')
    client.wait_in_sync(cluster)
    leader = client.partitions_of(cluster.bootstrap, "_schemas")["_schemas", 0].leader
    paused = cluster.nodes[leader]
    connection = http.client.HTTPConnection(paused.registry.removeprefix("http://"), timeout=proc.DEADLINE)
    paused.process.send_signal(signal.SIGSTOP)
    schema_id = proc.eventually(lambda: registries[leader % 3 + 1].register("second", '"long"'))
    # The request is waiting when the node wakes up.
    connection.request("GET", f"/schemas/ids/{schema_id}")
    paused.process.send_signal(signal.SIGCONT)
    assert connection.getresponse().status in (200, 500)
