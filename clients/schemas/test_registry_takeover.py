"""The registry beside another one that leads: which writes are forwarded, where to, and what stays afterwards."""

import http.server
import json
import threading
import urllib.parse

import pytest

from harness import client, proc
from harness.brokers import AUTHORIZER
from harness.protocol import Connection
from harness.registry import Registry, create_schemas_topic, version_record
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
GROUP = {"group_id": "schema-registry"}
GROUP_AUTHORIZATION_FAILED = 30


class StandIn(http.server.HTTPServer):
    """Acts as the leader of Confluent's registry: it is in the group, and writes each schema with the id 100."""

    def __init__(self, servers):
        super().__init__(("127.0.0.1", 0), StandInHandler)
        self.url, self.paths = f"http://127.0.0.1:{self.server_port}", []
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()
        servers.defer(self.shutdown)

    def join(self, coordinator):
        identity = {"host": "127.0.0.1", "port": self.server_port, "master_eligibility": True, "scheme": "http",
                    "version": 1}
        self.bootstrap, self.connection = coordinator, Connection(coordinator)

        def attempt():
            joined = join_group(self.connection, identity)
            return joined if joined["error_code"] == 0 else None

        joined = proc.wait_until("the stand-in has joined", attempt)
        self.member = {**GROUP, "member_id": joined["member_id"]}
        assignment = {"error": 0, "master": joined["member_id"], "master_identity": identity, "version": 1}
        assignments = [{"member_id": joined["member_id"], "assignment": json.dumps(assignment).encode()}]
        assert not self.connection.call("SyncGroup", 2, **self.member, generation_id=joined["generation_id"],
                                        assignments=assignments)["error_code"]

    def leave(self):
        assert not self.connection.call("LeaveGroup", 2, **self.member)["error_code"]


class StandInHandler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        assert self.path == "/config"
        self.answer({"compatibilityLevel": "FULL_TRANSITIVE"})

    def do_POST(self):
        self.server.paths.append(self.path)
        schema = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["schema"]
        subject = urllib.parse.unquote(self.path.split("/")[2])
        client.produce(self.server.bootstrap, "_schemas", [version_record(subject, 1, 100, schema)])
        self.answer({"id": 100})

    def answer(self, body):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


def join_group(connection, identity):
    return connection.call("JoinGroup", 3, **GROUP, session_timeout_ms=600_000, rebalance_timeout_ms=60_000,
                           protocol_type="sr", protocols=[{"name": "v0", "metadata": json.dumps(identity).encode()}])


def test_takeover_from_a_running_registry(servers):
    stand_in = StandIn(servers)
    cluster = servers.cluster({"offsets.topic.num.partitions": 1, "chronik.registry.forward.urls": stand_in.url})
    registries = [Registry(node.with_registry().registry) for node in cluster.nodes.values()]
    cluster.start()
    create_schemas_topic(cluster.bootstrap)
    stand_in.join(cluster.nodes[client.coordinator_of(cluster.bootstrap, "schema-registry")].bootstrap)
    client.wait_in_sync(cluster)

    assert [registry.register(f"old-{at}", '"int"') for at, registry in enumerate(registries)] == [100] * 3
    assert stand_in.paths == [f"/subjects/old-{at}/versions" for at in range(3)]
    assert [registry.ask("GET", "/subjects/old-2/versions") for registry in registries] == [[1]] * 3
    assert sum(b"SCHEMA" in record.key() for record in client.read_messages(cluster.bootstrap, "_schemas")) == 3

    stand_in.leave()
    schemas = ['"long"', '"float"', '"double"']
    assert [registry.register(schema[1:-1], schema) for registry, schema in zip(registries, schemas)] == [101, 102, 103]
    assert len(stand_in.paths) == 3
    widened = ("POST", "/subjects/old-0/versions", {"schema": '"long"'})
    assert [registry.send(*widened)[0] for registry in registries] == [409] * 3
    said = chronik("schema", "doctor", "-b", cluster.bootstrap)
    assert "cannot go back to it" in said and "allow deleting" not in said


def test_only_what_was_authorized_is_forwarded_and_only_to_a_named_address(servers):
    named, other = StandIn(servers), StandIn(servers)
    users = 'x.PlainLoginModule required user_mallory="mallory" user_root="root";'
    properties = {**AUTHORIZER, "super.users": "User:ANONYMOUS;User:root", "sasl.enabled.mechanisms": "PLAIN",
                  "listener.name.login.plain.sasl.jaas.config": users, "offsets.topic.num.partitions": 1,
                  "chronik.registry.forward.urls": named.url}
    node = servers.broker(properties, listeners={"LOGIN": "SASL_PLAINTEXT"}).with_registry().start()
    registry = Registry(node.registry, "root:root")
    create_schemas_topic(node.bootstrap)
    client.coordinator_of(node.bootstrap, "schema-registry")

    chronik("acl", "add", "mallory", "read", "group:*", "-b", node.bootstrap)
    mallory = Connection(node.address("LOGIN"), "mallory")
    proc.wait_until("the ACL applies", lambda: not mallory.call("FindCoordinator", 1, key="any")["error_code"])
    assert join_group(mallory, {})["error_code"] == GROUP_AUTHORIZATION_FAILED

    other.join(node.bootstrap)
    assert mallory.call("LeaveGroup", 2, **other.member)["error_code"] == GROUP_AUTHORIZATION_FAILED
    _, refusal = registry.send("POST", "/subjects/a/versions", {"schema": '"int"'})
    assert refusal["error_code"] == 50003 and other.url in refusal["message"]
    assert (other.paths, registry.ask("GET", "/subjects")) == ([], [])
    other.leave()

    named.join(node.bootstrap)
    assert registry.register(r"a\b", '"int"') == 100
    resource = {"resourceName": "t", "resourceNamespace": "n", "resourceId": "1"}
    valid = {**resource, "associations": [{"opType": "CREATE", "subject": r"a\b"}]}
    assert registry.send("POST", "/associations:batchMutate", {"requests": [valid, {}]})[0] == 422
    assert named.paths == ["/subjects/a%5Cb/versions"]
