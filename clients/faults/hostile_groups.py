"""The hostile user's steps with groups of all four kinds, with offsets and with transactions."""

import contextlib
import struct
import time

from faults.hostile_topics import STEP_SECONDS, TopicUser
from faults.hostile_values import amount, integer, pattern, text
from harness import shares
from harness.brokers import receive
from harness.options import sized
from harness.protocol import APIS, decode, frame

MEMBERS_MAX, CONNECTIONS_MAX, ELEMENTS_MAX = sized((30, 5, 500), (1000, 200, 20_000))
GROUP, TRANSACTION = 0, 1


class User(TopicUser):
    def coordinator(self, key, key_type=GROUP):
        return max(self.call(None, "FindCoordinator", 3, key=key, key_type=key_type)["node_id"], 0)

    def group(self, kind, settings=None):
        """Returns a new group with drawn settings, and its coordinator."""
        group, deck = self.name(), self.run.decks[kind]
        if settings:
            self.note(f"set {settings} for {group:.40}")
            self.alter("group setting", shares.GROUP, group, settings)
        self.configure(shares.GROUP, group, deck, deck.hand(self.rng, self.run.keys_per_step(self.rng)))
        return group, self.coordinator(group)

    def subscriptions(self, count):
        """Returns the topics of each member. A few subscriptions, or many, are shared evenly or very unevenly."""
        rng = self.rng
        names = [topic.name for user in self.run.users for topic in list(user.topics)] or [self.topic().name]

        def one():
            absent = [f"{names[0]:.200}-{number}" for number in range(amount(rng, max(1, ELEMENTS_MAX // count)))]
            present = rng.sample(names, amount(rng, len(names)))
            return rng.choice([present, present, present + absent, absent])

        distinct, skew = [one() for _ in range(amount(rng, count))], rng.choice([0, 0, 1, 3, 6])
        chosen = rng.choices(distinct, [(rank + 1)**-skew for rank in range(len(distinct))], k=count)
        self.note(f"{count} members with {len(distinct)} subscriptions, skew {skew}")
        return chosen + distinct[:3]

    def rebalance(self, kind, node, api, group, joins, acknowledge=lambda response: {}):
        """Joins a member for each of `joins`, and lets them all heartbeat. Returns their epochs by their ids."""
        members, long_ids = {}, self.rng.random() < 0.1
        for number, join in enumerate(joins):
            member = f"{number}{text(self.rng, 30_000) if long_ids else ''}"
            if response := self.attempt(kind, node, api, 1, group_id=group, member_id=member,
                                        rebalance_timeout_ms=60_000, **join):
                members[member] = response
            if not self.has_time() or number > 5 + 2 * len(members):
                break
        # An assignment is due only some time after the one before it.
        self.deadline = max(self.deadline, time.monotonic() + STEP_SECONDS / 2)
        self.run.stopping.wait(self.rng.choice([0, sized(0.1, 1.1)]))
        for member in [*members, *members]:
            if self.has_time() and (response := self.attempt(
                    "heartbeat", node, api, 1, group_id=group, member_id=member, rebalance_timeout_ms=-1,
                    member_epoch=members[member]["member_epoch"], **acknowledge(members[member]))):
                members[member] = response
        return {member: response["member_epoch"] for member, response in members.items()}

    def dissolve(self, node, api, group, members):
        """Describes the group, and then mostly deletes it. Otherwise its members are left to expire."""
        self.note(f"dissolve {group:.40}")
        self.attempt("group description", node, api.replace("Heartbeat", "Describe"), 1 if "Share" in api else 0,
                     group_ids=[group])
        if self.rng.random() < 0.8:
            self.deadline += 2
            for member in members:
                if self.has_time():
                    self.call(node, api, 1, group_id=group, member_id=member, member_epoch=-1, rebalance_timeout_ms=-1)
            self.attempt("group deletion", node, "DeleteGroups", 2, groups_names=[group])

    def step_consumer_group(self):
        rng, (group, node) = self.rng, self.group("consumer")
        assignor, regexes = rng.choice([None, "uniform", "range"]), rng.choice([0, 0, 0.05, 1])
        self.note(f"consumer group {group:.40}, assignor {assignor}, share of patterns {regexes}")
        joins = ({"server_assignor": assignor, "topic_partitions": [], "subscribed_topic_names": names,
                  "rack_id": rng.choice([None, f"r{at}"]), "instance_id": rng.choice([None] * 9 + [f"i{at}"]),
                  "subscribed_topic_regex": pattern(rng) if rng.random() < regexes else None}
                 for at, names in enumerate(self.subscriptions(amount(rng, MEMBERS_MAX))))
        members = self.rebalance("consumer member", node, "ConsumerGroupHeartbeat", group, joins,
                                 lambda response: response["assignment"] or {})
        self.dissolve(node, "ConsumerGroupHeartbeat", group, members)

    def topology(self, group):
        """Subtopologies that read the user's topics, or each what the one before it writes."""
        rng, count = self.rng, amount(self.rng, ELEMENTS_MAX // 8)
        # The node creates the internal topics of a small topology. Those of a large one get no valid name.
        stem = self.name(100, characters="x") + ("" if count < 4 else "?")
        is_chain, stores = rng.random() < 0.5, rng.choice([0, 1, 1, amount(rng, 3)])
        parts = [{"subtopology_id": str(at), "source_topics": [self.topic().name] * (not is_chain or not at),
                  "source_topic_regex": [pattern(rng)] * (rng.random() < 0.2 / count),
                  "repartition_sink_topics": [f"{stem}-{at + 1}"] * (is_chain and at + 1 < count),
                  "repartition_source_topics": [{"name": f"{stem}-{at}"}] * (is_chain and at > 0),
                  "state_changelog_topics": [{"name": f"{stem}-{at}-{store}"} for store in range(stores * (at < 3))],
                  "copartition_groups": [{"source_topics": [rng.choice([0, 0, integer(rng, 16)])]}] * (
                      rng.random() < 0.2 / count)} for at in range(count)]
        if not is_chain and rng.random() < 0.5:
            parts = [part | {"state_changelog_topics": []} for part in parts]
        self.note(f"streams group {group:.40}: {count} subtopologies, chain {is_chain}, {stores} stores")
        return {"subtopologies": parts}, count

    def step_streams_group(self):
        rng, (group, node) = self.rng, self.group("streams", {"streams.initial.rebalance.delay.ms": 0})
        topology, size = self.topology(group)
        count = amount(rng, max(1, min(MEMBERS_MAX, ELEMENTS_MAX // size)))
        processes, tags = amount(rng, count), amount(rng, max(1, min(1000, ELEMENTS_MAX // count)))
        self.note(f"{count} members in {processes} processes, with {tags} tags")
        tasks = ("active_tasks", "standby_tasks", "warmup_tasks")
        joins = ({"topology": topology, "process_id": f"p{at % processes}", **dict.fromkeys(tasks, ()),
                  "user_endpoint": rng.choice([None, {"host": text(rng, 1000), "port": at}]),
                  "client_tags": [{"key": "ab"[it] if it < 2 else f"t{it}", "value": str(at)} for it in range(tags)]}
                 for at in range(count))
        offsets = [{"subtopology_id": "0", "partition": at, "offset": integer(rng)} for at in range(amount(rng, 100))]
        members = self.rebalance(
            "streams member", node, "StreamsGroupHeartbeat", group, joins,
            lambda response: {"task_offsets": offsets, "task_end_offsets": offsets[::-1],
                              **{name: response[name] for name in tasks if any(response[it] for it in tasks)}})
        self.dissolve(node, "StreamsGroupHeartbeat", group, members)

    def step_share_group(self):
        group, node = self.group("share")
        joins = ({"subscribed_topic_names": names} for names in self.subscriptions(amount(self.rng, MEMBERS_MAX // 4)))
        self.dissolve(node, "ShareGroupHeartbeat", group,
                      self.rebalance("share member", node, "ShareGroupHeartbeat", group, joins))

    def step_queue(self):
        """Works on a topic's records as a share group: releases, rejects, renews and accepts them."""
        rng, topic = self.rng, self.rng.choice([self.topic(), None]) or self.create({}) or self.topic()
        settings = {"share.auto.offset.reset": "earliest", "chronik.share.order": rng.choice(["none", "key"]),
                    "chronik.share.retry.backoff.ms": rng.choice([0, 1, 20]), "share.record.lock.duration.ms": 1000}
        if rng.random() < 0.5 and (letters := self.create(shares.TAKES_DEAD_LETTERS, prefix="dlq.")):
            settings |= {shares.DEAD_LETTER_TOPIC: letters.name, shares.COPY: "true"}
        group, node = self.group("share", settings)
        self.use(topic)
        self.note(f"share group {group:.40} works on {topic.name:.40}")
        members = self.rebalance("share member", node, "ShareGroupHeartbeat", group,
                                 [{"subscribed_topic_names": [topic.name]}])
        for member in members:
            self.work(topic, group, member)
        if rng.random() < 0.3:
            wanted = {"topic_name": topic.name, "partitions": [{"start_offset": abs(integer(rng, 63))}]}
            self.call(node, "AlterShareGroupOffsets", 0, group_id=group, topics=[wanted])
        self.dissolve(node, "ShareGroupHeartbeat", group, members)

    def work(self, topic, group, member):
        rng, held = self.rng, []
        fates = rng.choice([[shares.RELEASE], [shares.REJECT], [shares.ACCEPT, shares.RELEASE, shares.REJECT]])
        with (connection := self.connect(self.leader(topic) or 1)).socket:
            for epoch in range(sized(4, amount(rng, 30) + 3)):
                ranges = [(low, high, *rng.choices(fates, k=rng.choice([1, high - low + 1]))) for low, high in held]
                partition = {"acknowledgement_batches": shares.acknowledgements(*ranges)}
                response = connection.call(
                    "ShareFetch", 2, group_id=group, member_id=member, share_session_epoch=epoch, max_wait_ms=100,
                    min_bytes=1, max_bytes=2**31 - 1, max_records=amount(rng, 2**31 - 1),
                    batch_size=amount(rng, 2**31 - 1), share_acquire_mode=rng.randrange(2),
                    topics=[{"topic_id": topic.id, "partitions": [partition]}])
                partitions = [one for each in response["responses"] for one in each["partitions"]]
                if ranges:
                    self.run.drawn["acknowledgement"] += 1
                    self.run.count("acknowledgement", response["error_code"]
                                   or max((one["acknowledge_error_code"] for one in partitions), default=0))
                held = [(it["first_offset"], it["last_offset"]) for one in partitions for it in one["acquired_records"]]
                if response["error_code"] or not (self.has_time() or epoch < 3):
                    break

    def step_classic_group(self):
        rng, group = self.rng, self.name()
        node, count = self.coordinator(group) or 1, amount(rng, CONNECTIONS_MAX)
        protocols, padding = amount(rng, max(1, ELEMENTS_MAX // count)), bytes(amount(rng, 2_000_000 // count))
        self.note(f"classic group {group:.40}: {protocols} protocols, {len(padding)} bytes of user data")
        with contextlib.ExitStack() as stack:
            joining = []
            for names in self.subscriptions(count):
                topics = b"".join(struct.pack(">h", len(name)) + name.encode() for name in names)
                metadata = struct.pack(">hi", 0, len(names)) + topics + struct.pack(">i", len(padding)) + padding
                offered = [{"name": f"p{at}", "metadata": b"" if at else metadata} for at in range(protocols)]
                joining.append(connection := self.connect(node))
                stack.enter_context(connection.socket).sendall(frame(APIS["JoinGroup"], 3, {
                    "group_id": group, "session_timeout_ms": 6000, "rebalance_timeout_ms": 300,
                    "protocol_type": "consumer", "protocols": rng.choice([offered, offered[::-1]])}))
            self.run.drawn["classic member"] += len(joining)
            joined = [decode(APIS["JoinGroup"], 3, receive(connection.socket)) for connection in joining]
        for response in joined:
            self.run.count("classic member", response["error_code"])
        leader = max(joined, key=lambda response: (response["generation_id"], len(response["members"])))
        assignment = struct.pack(">hii", 0, 0, len(padding)) + padding
        self.attempt("classic assignment", node, "SyncGroup", 3, group_id=group, member_id=leader["member_id"],
                     generation_id=leader["generation_id"],
                     assignments=[{"member_id": it["member_id"], "assignment": assignment} for it in leader["members"]])
        self.attempt("group description", node, "DescribeGroups", 5, groups=[group])
        # A member of the newer protocol makes the coordinator convert the group.
        self.call(node, "ConsumerGroupHeartbeat", 1, group_id=group, member_id="new", rebalance_timeout_ms=1000,
                  subscribed_topic_names=[self.topic().name], topic_partitions=[])

    def offsets(self):
        metadata = self.rng.choice(["", text(self.rng, 4096)])
        return [{"name": topic.name, "partitions": [
            {"partition_index": index, "committed_offset": integer(self.rng), "committed_metadata": metadata,
             "committed_leader_epoch": -1} for index in range(amount(self.rng, topic.partitions))]}
            for topic in self.rng.sample(self.topics, amount(self.rng, len(self.topics)))]

    def step_offsets(self):
        self.topic()
        groups = [self.name() for _ in range(amount(self.rng, MEMBERS_MAX // 10))]
        self.note(f"commit offsets of {len(groups)} groups")
        for group in groups:
            node = self.coordinator(group)
            self.attempt("offset commit", node, "OffsetCommit", 8, group_id=group, generation_id_or_member_epoch=-1,
                         topics=self.offsets())
            self.attempt("offset fetch", node, "OffsetFetch", 7, group_id=group)
            self.attempt("group deletion", node, "DeleteGroups", 2, groups_names=[group])
            if not self.has_time():
                break

    def step_transaction(self):
        rng, name, topic, group = self.rng, self.name(), self.topic(), self.name()
        node, timeout_ms = self.coordinator(name, TRANSACTION), rng.choice([5000, 5000, amount(rng, 900_000)])
        self.note(f"transaction {name:.40} with a timeout of {timeout_ms} ms")
        if not (given := self.attempt("transaction", node, "InitProducerId", 2, transactional_id=name,
                                      transaction_timeout_ms=timeout_ms)):
            return
        producer = {"transactional_id": name, **{key: given[key] for key in ("producer_id", "producer_epoch")}}
        topics = [{"name": it.name, "partitions": range(amount(rng, it.partitions))} for it in self.topics]
        self.attempt("transaction's partitions", node, "AddPartitionsToTxn", 3,
                     **{f"v3_and_below_{key}": it for key, it in (producer | {"topics": topics}).items()})
        self.produce(topic, name, producer=(given["producer_id"], given["producer_epoch"], 0), attributes=0x10)
        self.call(node, "AddOffsetsToTxn", 3, group_id=group, **producer)
        self.attempt("offset commit", self.coordinator(group), "TxnOffsetCommit", 3, group_id=group,
                     generation_id_or_member_epoch=-1, topics=self.offsets(), **producer)
        if rng.random() < 0.8:
            self.attempt("transaction's end", node, "EndTxn", 3, committed=rng.random() < 0.5, **producer)
