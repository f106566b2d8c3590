"""Share groups: a queue with its settings and dead letters, and a member that sends single requests."""

import collections
import time

from . import client, protocol
from .proc import eventually, wait_until

# Members get their partitions soon, and a group may choose short locks.
PROPERTIES = {
    "group.share.heartbeat.interval.ms": 500, "group.share.min.heartbeat.interval.ms": 500,
    "group.share.assignment.interval.ms": 0, "group.share.min.record.lock.duration.ms": 1000,
    "share.coordinator.state.topic.num.partitions": 3, "offsets.topic.num.partitions": 3,
}
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
TOPIC, GROUP = 2, 32
DEAD_LETTER_TOPIC, COPY = "errors.deadletterqueue.topic.name", "errors.deadletterqueue.copy.record.enable"
TAKES_DEAD_LETTERS = {"errors.deadletterqueue.group.enable": "true"}
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
NO_COORDINATOR = (14, 15, 16)

Letter = collections.namedtuple("Letter", "partition offset value headers")
# `acquired` maps each offset to its delivery count.
Fetched = collections.namedtuple("Fetched", "acquired records throttle_ms")


def try_to_configure(bootstrap, kind, name, config):
    """Sets keys of a topic or group, and returns the error code."""
    configs = [{"name": key, "value": str(value)} for key, value in config.items()]
    response = client.ask_any(bootstrap, "IncrementalAlterConfigs", 1,
                              resources=[{"resource_type": kind, "resource_name": name, "configs": configs}])
    assert response, "no broker answers"
    return response["responses"][0]["error_code"]


def configure(bootstrap, kind, name, config):
    """Sets keys of a topic or group, and waits until every broker knows them."""
    def attempt():
        assert try_to_configure(bootstrap, kind, name, config) == 0

    def is_known(address):
        wanted = {"resource_type": kind, "resource_name": name, "configuration_keys": list(config)}
        response = client.ask_any(address, "DescribeConfigs", 4, resources=[wanted])
        found = {one["name"]: one["value"] for one in response["results"][0]["configs"]} if response else {}
        return all(found.get(key) == str(value) for key, value in config.items())

    eventually(attempt, timeout=60)
    wait_until(f"all brokers know {config}", lambda: all(map(is_known, bootstrap.split(","))))


def topic_id(bootstrap, topic):
    def attempt():
        response = client.ask_any(bootstrap, "Metadata", 12, topics=[{"name": topic}])
        return response and not response["topics"][0]["error_code"] and response["topics"][0]["topic_id"]

    return wait_until(f"{topic} exists", attempt)


class Queue:
    """A new topic, and a share group that reads it from the start. `layout` has arguments of `create_topic`."""

    def __init__(self, bootstrap, group_config=None, **layout):
        self.bootstrap, self.group, self.letters_topic = bootstrap, client.unique("queue-workers"), None
        self.topic = client.create_topic(bootstrap, "queue", **layout)
        self.topic_id = topic_id(bootstrap, self.topic)
        self.configure({"share.auto.offset.reset": "earliest", **(group_config or {})})

    def configure(self, config):
        configure(self.bootstrap, GROUP, self.group, config)

    def with_dead_letters(self, config=None, **layout):
        """Creates a topic that gets copies of the group's dead records."""
        self.letters_topic = client.create_topic(self.bootstrap, "dlq.queue", **layout,
                                                 config=TAKES_DEAD_LETTERS | (config or {}))
        self.configure({DEAD_LETTER_TOPIC: self.letters_topic, COPY: "true"})
        return self

    def write(self, values, key=None, **config):
        """Writes the values to partition 0 as one batch, unless `config` makes the batches smaller."""
        records = [{"key": key, "value": value, "partition": 0} for value in values]
        client.produce(self.bootstrap, self.topic, records, **{
            "linger.ms": 60_000, "batch.num.messages": len(records), "enable.idempotence": False, **config})

    def offsets(self):
        """Returns partition -> (start offset, lag), or None while the group's coordinator cannot tell."""
        response = client.ask_any(self.bootstrap, "FindCoordinator", 1, key=self.group)
        if response and not response["error_code"]:
            response = client.ask_any(f"{response['host']}:{response['port']}", "DescribeShareGroupOffsets", 1,
                                      groups=[{"group_id": self.group}])
            partitions = [one for topic in response["groups"][0]["topics"] for one in topic["partitions"]
                          ] if response else []
            if partitions and not any(one["error_code"] for one in partitions):
                return {one["partition_index"]: (one["start_offset"], one["lag"]) for one in partitions}
        return None

    def is_finished(self):
        offsets = self.offsets()
        return bool(offsets) and all(lag == 0 for _, lag in offsets.values())

    def letters(self):
        """Returns the dead letters, each with the partition and offset of the record that it stands for."""
        found = []
        for message in client.read_messages(self.bootstrap, self.letters_topic):
            headers = {key.removeprefix("__dlq.errors."): value.decode() for key, value in message.headers()}
            assert (headers["topic"], headers["group"]) == (self.topic, self.group)
            found.append(Letter(int(headers["partition"]), int(headers["offset"]), message.value(), headers))
        return found


def acknowledgements(*ranges):
    """Each range is its first offset, its last offset, and one type for all offsets or one for each."""
    return [{"first_offset": first, "last_offset": last, "acknowledge_types": types} for first, last, *types in ranges]


class Member:
    """A member that uses partition 0 of a queue, through one broker that is both its leader and the coordinator."""

    def __init__(self, queue, client_id="a"):
        self.queue, self.id = queue, client.unique("member")
        self.connection = protocol.Connection(queue.bootstrap, client_id=client_id)
        self.epoch = self.session_epoch = 0

    def heartbeat(self, **values):
        values = {"group_id": self.queue.group, "member_id": self.id, "member_epoch": self.epoch, **values}
        return self.connection.call("ShareGroupHeartbeat", 1, **values)

    def join(self):
        def is_assigned():
            response = self.heartbeat(subscribed_topic_names=None if self.epoch else [self.queue.topic])
            assert response["error_code"] in (0, *NO_COORDINATOR), response
            self.epoch = self.epoch if response["error_code"] else response["member_epoch"]
            return response["assignment"] and response["assignment"]["topic_partitions"]

        client.coordinator_of(self.queue.bootstrap, self.queue.group)
        wait_until(f"{self.id} has its partition", is_assigned, every=0.1)
        return self

    def request(self, api, ranges=(), version=2, **values):
        """Sends the session's next ShareFetch or ShareAcknowledge. `values` replace the fields of a correct request."""
        partition = {"partition_index": 0, "acknowledgement_batches": acknowledgements(*ranges)}
        response = self.connection.call(api, version, **{
            "group_id": self.queue.group, "member_id": self.id, "share_session_epoch": self.session_epoch,
            "topics": [{"topic_id": self.queue.topic_id, "partitions": [partition]}], "max_wait_ms": 200,
            "min_bytes": 1, "max_bytes": 50 << 20, "max_records": 500, "batch_size": 500, **values})
        if not response["error_code"]:
            self.session_epoch = values.get("share_session_epoch", self.session_epoch) + 1
        return response

    def fetch(self, ranges=(), **values):
        response = self.request("ShareFetch", ranges, **values)
        assert response["error_code"] == 0, response
        partitions = [one for topic in response["responses"] for one in topic["partitions"]]
        acquired = {offset: one["delivery_count"] for partition in partitions for one in partition["acquired_records"]
                    for offset in range(one["first_offset"], one["last_offset"] + 1)}
        return Fetched(acquired, b"".join(one["records"] for one in partitions), response["throttle_time_ms"])

    def take(self, **values):
        """Fetches until it acquires something."""
        deadline = time.monotonic() + 60
        while not (fetched := self.fetch(**values)).acquired:
            assert time.monotonic() < deadline, "no record is delivered"
        return fetched

    def acknowledge(self, *ranges):
        response = self.request("ShareAcknowledge", ranges)
        assert response["error_code"] == 0 and response["responses"][0]["partitions"][0]["error_code"] == 0, response

    def leave(self):
        if self.session_epoch:
            self.request("ShareAcknowledge", topics=[], share_session_epoch=-1)
        assert self.heartbeat(member_epoch=-1)["error_code"] == 0
        self.connection.socket.close()
