"""Retries with a pause and order by key, with unmodified clients. Kafka has neither, but starts on what they store."""

import collections
import dataclasses
import itertools
import json
import time

import pytest

from harness import client, install, proc, shares, tools, workers
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER, NODES, REPLICATED
from harness.marks import short_form
from harness.options import options, sized

pytestmark = pytest.mark.chronik_only
BACKOFF, ORDER, LOCK = "chronik.share.retry.backoff.ms", "chronik.share.order", "share.record.lock.duration.ms"
# The settings of docs/use/queues.md. The short form runs a hundred times faster.
RETRIES = {BACKOFF: sized(10, 1000), "share.delivery.count.limit": 10}
KEYS = 1000
INVALID_CONFIG = 40


@pytest.fixture(scope="module")
def broker(module_servers):
    return module_servers.broker(shares.PROPERTIES).start()


def accepted(worker):
    return [one for one in list(worker.deliveries) if one.acknowledgement == "accept" and one.confirmed_ms]


@pytest.mark.parametrize("library", short_form(workers.LIBRARIES, "librdkafka"))
def test_an_outage_makes_no_dead_letter(servers, broker, library):
    queue, dependency = shares.Queue(broker.bootstrap, RETRIES).with_dead_letters(), servers.directory / "database"
    queue.write([f"accept {number}" for number in range(1000)])
    worker = workers.Worker(servers, library, queue, needs=dependency)
    proc.wait_until("a job has failed", lambda: worker.deliveries)
    time.sleep(sized(0.6, 60))
    dependency.touch()
    proc.wait_until("all jobs are finished", queue.is_finished, timeout=200, every=0.2)
    worker.leave()
    assert queue.letters() == []
    assert len({one.place for one in worker.deliveries if one.acknowledgement == "accept"}) == 1000
    print(f"\n{library}: 1,000 jobs done after {max(one.count for one in worker.deliveries)} attempts at most")


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.parametrize("library", workers.LIBRARIES)
def test_failing_jobs_do_not_slow_the_others(servers, broker, library):
    def rate(fates):
        """Returns the jobs done in a second, over three windows."""
        queue = shares.Queue(broker.bootstrap, RETRIES)
        queue.write([f"{fate} 0" for fate in itertools.islice(itertools.cycle(fates), 10_000)], **{"batch.size": 1000})
        worker = workers.Worker(servers, library, queue, work=1)
        proc.wait_until("the jobs are done", lambda: len(accepted(worker)) >= 7000, every=0.5)
        worker.kill()
        times = sorted(one.confirmed_ms for one in accepted(worker))
        return sum(at > times[0] for at in times) * 1000 / (times[-1] - times[0])

    healthy, mixed = rate(["accept"]), rate(["release"] + ["accept"] * 9)
    print(f"\n{library}: {healthy:.0f} jobs/s, and {mixed:.0f} while one in ten fails: {mixed / healthy:.2f}")
    assert mixed >= 0.8 * healthy


@dataclasses.dataclass
class Job:
    offset: int
    began: int
    ended: int
    is_accepted: bool
    is_confirmed: bool = False


class Jobs:
    """Processes of `programs/franz-go/jobs`, and what they have done."""

    def __init__(self, servers, queue, processes, each, kind="share", duration="20ms"):
        group = queue.group if kind == "share" else client.unique("group")
        command = [install.franz_go() / "jobs", queue.bootstrap, group, queue.topic, each, kind, duration]
        self.programs = [servers.program(client.unique("jobs"), command, split_stderr=True) for _ in range(processes)]
        self.jobs = {}

    def read(self):
        for program in self.programs:
            for event, offset, began, *rest in (line.split() for line in program.new_lines() if line):
                if event == "worked":
                    self.jobs[offset, began] = Job(int(offset), int(began), int(rest[0]), rest[1] == "accept")
                else:
                    self.jobs[offset, began].is_confirmed = True
        return list(self.jobs.values())

    def wait_for_more(self, count):
        wanted = len(self.read()) + count
        proc.wait_until(f"{wanted} jobs are done", lambda: len(self.read()) >= wanted, every=0.5)

    def kill(self):
        for program in self.programs:
            program.kill()
        return self.read()


def write_keys(queue, keys, value=lambda offset: "job"):
    client.produce(queue.bootstrap, queue.topic,
                   [{"key": str(key), "value": value(offset), "partition": 0} for offset, key in enumerate(keys)],
                   **{"enable.idempotence": True, "compression.type": "lz4", "batch.num.messages": 200})


def check_order(keys, jobs):
    """Checks the jobs that were done. Returns how often one without a valid lock overlapped another of its key."""
    by_key, overlaps = collections.defaultdict(list), 0
    for job in sorted(jobs, key=lambda job: job.began):
        by_key[keys[job.offset]].append(job)
    offsets = collections.defaultdict(list)
    for offset, key in enumerate(keys):
        offsets[key].append(offset)
    for key, of_key in by_key.items():
        firsts = {job.offset: job for job in reversed(of_key)}
        assert sorted(firsts) == offsets[key][:len(firsts)], f"key {key} has skipped a record"
        for before, offset in itertools.pairwise(sorted(firsts)):
            assert any(job.offset == before and job.is_accepted and job.ended <= firsts[offset].began
                       for job in of_key), f"{offset} began before {before} was done: {of_key}"
        for one, other in itertools.pairwise(job for job in of_key if job.is_confirmed):
            assert one.ended <= other.began and one.offset <= other.offset, f"key {key} has two locks: {one}, {other}"
        overlaps += sum(one.ended > other.began or one.offset > other.offset
                        for one, other in itertools.pairwise(of_key))
    return overlaps


def test_keys_stay_in_order_while_workers_and_brokers_are_killed(servers, broker, rng):
    cluster = servers.cluster(REPLICATED | shares.PROPERTIES).start() if options.long else None
    config = {ORDER: "key", BACKOFF: 100, LOCK: 5000, "share.delivery.count.limit": 10}
    queue = shares.Queue((cluster or broker).bootstrap, config, replicas=sized(1, 3))
    keys = [rng.randrange(sized(200, KEYS)) for _ in range(sized(300, 30_000))]
    write_keys(queue, keys, lambda offset: "job" if offset % 50 else "retry")
    jobs = Jobs(servers, queue, processes=sized(2, 5), each=sized(5, 10))
    for turn in range(sized(1, 6)):
        jobs.wait_for_more(sized(100, 1500))
        rng.choice(jobs.programs).restart()
        if cluster:
            jobs.wait_for_more(1500)
            leader = client.partitions_of(cluster.bootstrap, queue.topic)[queue.topic, 0].leader
            cluster.nodes[rng.choice(NODES) if turn % 3 == 2 else leader].restart(rng.uniform(0, 2))
            client.wait_in_sync(cluster)
    proc.wait_until("all jobs are finished", queue.is_finished, timeout=200, every=0.2)
    done = jobs.kill()
    assert len({job.offset for job in done if job.is_accepted}) == len(keys)
    print(f"\n{len(keys):,} records, {len(done):,} jobs, {sum(not job.is_confirmed for job in done)} not confirmed, "
          f"{check_order(keys, done)} overlaps without a valid lock")


@pytest.mark.long
@pytest.mark.timed
def test_fifty_workers_on_one_partition_outrun_a_consumer_group(servers, broker, rng):
    """The jobs are long, so that the ratio counts busy workers and does not depend on the machine's speed."""
    def rate(kind, count):
        jobs = Jobs(servers, queue, processes=1, each=50, kind=kind, duration="200ms")
        jobs.wait_for_more(count)
        done = jobs.kill()
        # The workers join during the first part.
        times = sorted(job.ended for job in done)[count // 4:]
        return done, (len(times) - 1) * 1e6 / (times[-1] - times[0])

    queue, keys = shares.Queue(broker.bootstrap, {ORDER: "key"}), [rng.randrange(KEYS) for _ in range(100_000)]
    write_keys(queue, keys)
    done, shared = rate("share", 4000)
    _, alone = rate("consumer", 20)
    print(f"\n{shared:.0f} jobs/s in a share group, {alone:.1f} in a consumer group: {shared / alone:.1f} times")
    assert check_order(keys, done) == 0
    assert shared >= 40 * alone


def command(queue, line, **process):
    """Runs `chronik group` for the queue."""
    verb, *rest = line.split()
    return tools.chronik("group", verb, queue.group, *rest, "-b", queue.bootstrap, **process)


def waiting(queue):
    return json.loads(command(queue, "waiting -o json"))


def stall(bootstrap):
    """Returns a queue whose key `a` is paused for an hour at offset 0, with 2 blocked. Offset 1 is finished."""
    queue = shares.Queue(bootstrap, {ORDER: "key", BACKOFF: 3_600_000})
    write_keys(queue, "aba")
    member = shares.Member(queue).join()
    assert member.take().acquired == {0: 1, 1: 1}
    member.acknowledge((0, 0, shares.RELEASE), (1, 1, shares.ACCEPT))
    member.leave()
    return queue


def test_a_pause_outlives_the_broker_until_it_is_ended_or_cancelled(servers):
    broker = servers.broker(shares.PROPERTIES).start()
    queue = stall(broker.bootstrap)
    [before] = waiting(queue)["paused"]
    broker.restart()
    broker.wait_ready()
    member = shares.Member(queue).join()
    proc.wait_until("the key is known", lambda: member.fetch().acquired or waiting(queue)["keys"])
    after = waiting(queue)
    assert [(key["key"], key["offset"], key["blocked"]) for key in after["keys"]] == [("a", 0, 1)]
    assert abs(after["paused"][0]["untilMs"] - before["untilMs"]) < 1000
    assert_contains(command(queue, "deliver --all"), "1 record")
    assert len(waiting(queue)["paused"]) == 1, "the key rests until the locks from before the restart have ended"
    assert_contains(command(queue, f"deliver -t {queue.topic} -p 0 --offset 0"), "1 record")
    assert member.take().acquired == {0: 2}
    member.acknowledge((0, 0, shares.RELEASE))
    assert_contains(command(queue, f"cancel -t {queue.topic} -p 0 --offset 0"), "1 record")
    assert member.take().acquired == {2: 1}


@pytest.mark.long
def test_keys_and_actions_need_read(servers):
    def allow(operation, resource):
        tools.chronik("acl", "add", "ANONYMOUS", operation, resource, "-b", broker.bootstrap)

    broker = servers.broker(shares.PROPERTIES | AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"}).start()
    queue = stall(broker.bootstrap)
    allow("describe", f"topic:{queue.topic}")
    proc.wait_until("keys are hidden", lambda: waiting(queue)["keys"][0]["key"] is None)
    assert_contains(command(queue, "deliver --all", expect="failure"), "TOPIC_AUTHORIZATION_FAILED")
    allow("describe", f"group:{queue.group}")
    proc.eventually(lambda: assert_contains(command(queue, "deliver --all", expect="failure"), "GROUP_AUTHORIZATION"))
    assert len(waiting(queue)["paused"]) == 1


@pytest.mark.long
def test_kafka_starts_on_records_that_wait_and_delivers_them_at_once(servers):
    broker = servers.broker(shares.PROPERTIES).start()
    queue = stall(broker.bootstrap)
    broker.stop()
    servers.successor(broker, "kafka").start()
    member, acquired = shares.Member(queue).join(), {}
    proc.wait_until("both are delivered", lambda: acquired.update(member.fetch().acquired) or len(acquired) >= 2)
    assert acquired == {0: 2, 2: 1}
    member.acknowledge((0, 0, shares.ACCEPT), (2, 2, shares.ACCEPT))
    proc.wait_until("all are finished", queue.is_finished)


@pytest.mark.long
def test_a_long_job_needs_no_restart_and_kafka_needs_the_limit_in_its_file(servers):
    def lock_ms():
        return shares.Member(queue).join().request("ShareFetch")["acquisition_lock_timeout_ms"]

    broker, limit = servers.broker(shares.PROPERTIES).start(), "group.share.max.record.lock.duration.ms"
    tools.chronik("config", "set", f"{limit}=10m", "-b", broker.bootstrap)
    queue = shares.Queue(broker.bootstrap, {LOCK: 600_000})
    queue.write(["slow"])
    member = shares.Member(queue).join()
    member.take()
    assert lock_ms() == 600_000
    done = time.monotonic() + 65
    proc.wait_until("the job is done", lambda: member.heartbeat() and time.monotonic() > done, timeout=120, every=1)
    member.acknowledge((0, 0, shares.ACCEPT))
    broker.stop()
    kafka = servers.successor(broker, "kafka").start()
    assert lock_ms() == 60_000
    kafka.stop()
    kafka.properties[limit] = 600_000
    kafka.start()
    assert lock_ms() == 600_000


@pytest.mark.long
def test_a_mixed_cluster_refuses_the_settings(servers):
    cluster = servers.cluster(kinds={1: "chronik", 2: "kafka"}, controllers=[1], brokers=[1, 2]).start()
    for setting in ({BACKOFF: 1000}, {ORDER: "key"}):
        assert shares.try_to_configure(cluster.nodes[1].bootstrap, shares.GROUP, "workers", setting) == INVALID_CONFIG
