"""The audit log says who did what and how it ended, stays bounded, counts its drops, and never blocks the node."""

import base64
import contextlib
import json
import os
import re
import ssl
import urllib.request

import pytest

from auth.provider import Provider
from faults.request_generator import TOPICS, Generator
from faults.test_random_requests import targets
from harness import client, proc
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER, STORES, receive
from harness.protocol import APIS, Connection, frame
from harness.registry import ORDER, Registry
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
USERS = 'x.PlainLoginModule required user_root="root" user_alice="alice" user_mallory="mallory";'
PROPERTIES = {
    **AUTHORIZER, "super.users": "User:ANONYMOUS;User:root", "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.login.plain.sasl.jaas.config": USERS, "connection.failed.authentication.delay.ms": 0,
    "delegation.token.secret.key": "secret",
    "offsets.topic.num.partitions": 1,
}
GROUP = 32


class Log:
    def __init__(self, node):
        self.path = node.properties["chronik.audit.log"]

    def lines(self, **wanted):
        lines = map(json.loads, self.path.read_text().split("\n")[:-1])
        return [line for line in lines if wanted.items() <= line.items()]

    def line(self, **wanted):
        return proc.wait_until(f"the audit log has {wanted}", lambda: self.lines(**wanted), timeout=30)[-1]


def allow(node, *users):
    for user in users:
        chronik("acl", "add", user, "all", f"group:{user[0]}*", "-b", node.bootstrap)


@pytest.fixture(scope="module")
def node(module_servers):
    (secrets := module_servers.directory / "secrets").mkdir()
    (secrets / "password").write_text("sesame")
    provider = Provider(module_servers.directory)
    made = module_servers.broker(PROPERTIES | {
        "chronik.audit.log": module_servers.directory / "audit.log", "chronik.mirrors.secrets.dir": secrets,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,OAUTHBEARER", "chronik.registry.security.listener": "LOGIN",
        "sasl.oauthbearer.jwks.endpoint.url": f"file://{provider.keys}", "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.expected.issuer": "provider", "ssl.keystore.location": STORES / "node.pem",
        "ssl.truststore.location": STORES / "ca.pem", "listener.name.tls.ssl.client.auth": "required",
    }, listeners={"LOGIN": "SASL_PLAINTEXT", "TLS": "SSL"}).with_registry().with_console().start()
    allow(made, "alice", "mallory")
    client.coordinator_of(made.bootstrap, "any")
    proc.wait_until("it has loaded", lambda: not client.ask_any(made.bootstrap, "ListGroups", 0)["error_code"])
    return made


def try_login(node, mechanism, *messages):
    with (connection := Connection(node.address("LOGIN"))).socket:
        connection.call("SaslHandshake", 1, mechanism=mechanism)
        for message in messages:
            connection.call("SaslAuthenticate", 1, auth_bytes=message.encode())


def metric(node, name):
    page = urllib.request.urlopen(f"{node.console}/metrics").read().decode()
    return float(re.search(rf"^{name} (\S+)", page, re.M)[1])


def test_a_failed_login_has_the_name_that_it_tried_and_no_password(node):
    claims = base64.urlsafe_b64encode(b'{"sub":"carol"}').decode().rstrip("=")
    try_login(node, "PLAIN", "\0ann\nroot\0sesame")
    try_login(node, "PLAIN", "ann\0sesame")
    try_login(node, "SCRAM-SHA-512", "n,,n=bob,r=a", "c=biws,r=a,p=AA==")
    # This client leaves without the message after which its login would fail.
    try_login(node, "OAUTHBEARER", f"n,,\1auth=Bearer e30.{claims}.sesame\1\1")
    try_login(node, "NONE")
    assert Registry(node.registry, "dave:sesame").send("GET", "/subjects")[0] == 401
    with contextlib.suppress(OSError):
        urllib.request.urlopen(f"{node.console}/login", b"user=erin&password=sesame")
    for mechanism, user in [("PLAIN", "ann␊root"), ("SCRAM-SHA-512", "bob"), ("OAUTHBEARER", "carol"),
                            ("Basic", "dave"), ("PLAIN", "erin")]:
        Log(node).line(event="login-refused", mechanism=mechanism, user=user)
    assert Log(node).lines(mechanism="NONE") and "sesame" not in Log(node).path.read_text()


def test_certificates_have_their_lines(node, tmp_path):
    def connect(file):
        tls = ssl._create_unverified_context()
        tls.load_cert_chain(file)
        connection = Connection(node.address("TLS"))
        connection.socket = tls.wrap_socket(connection.socket)
        connection.call("ApiVersions", 0)

    proc.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=eve",
              "-keyout", tmp_path / "key", "-out", tmp_path / "certificate"])
    (tmp_path / "eve").write_text((tmp_path / "key").read_text() + (tmp_path / "certificate").read_text())
    connect(STORES / "node.pem")
    with pytest.raises(OSError):  # noqa: PT011
        connect(tmp_path / "eve")
    assert "CN=" in Log(node).line(event="login", mechanism="certificate")["principal"]
    Log(node).line(event="login-refused", mechanism="certificate", user="CN=eve")


def test_a_reset_is_recorded_with_each_outcome_and_a_members_commit_is_not(node):
    def commit(group, generation):
        partitions = [{"partition_index": at, "committed_offset": offset} for at, offset in enumerate([5, 5, 7, 9])]
        root.call("OffsetCommit", 8, group_id=group, generation_id_or_member_epoch=generation,
                  topics=[{"name": topic, "partitions": partitions}])

    root, topic = Connection(node.address("LOGIN"), "root"), client.create_topic(node.bootstrap, "orders", 3)
    commit("member", 1)
    commit("reset", -1)
    root.call("DeleteGroups", 2, groups_names=["absent", "reset"])
    of = {"principal": "User:root", "name": "reset"}
    Log(node).line(**of, event="allowed", api="DeleteGroups", outcome="ok")
    Log(node).line(name="absent", outcome="GROUP_ID_NOT_FOUND")
    Log(node).line(**of, outcome="ok", detail=f"{topic}-0,1: offset 5; 2: offset 7")
    Log(node).line(**of, outcome="UNKNOWN_TOPIC_OR_PARTITION", detail=f"{topic}-3: offset 9")
    assert not Log(node).lines(name="member")


def test_a_value_cannot_hide_behind_padding(node):
    topic, padded = client.create_topic(node.bootstrap, "orders"), "0" * 5000 + "1234"
    configs = [{"name": "retention.ms", "value": padded}]
    client.ask_any(node.bootstrap, "IncrementalAlterConfigs", 1,
                   resources=[{"resource_type": 2, "resource_name": topic, "configs": configs}])
    Log(node).line(name=topic, outcome="ok", detail=f"retention.ms={padded}")


def test_schemas_have_a_line_if_they_change(node):
    registry = Registry(node.registry, "root:root")
    schema_id, _ = (registry.register("shop-value", ORDER) for _ in range(2))
    assert registry.send("POST", "/subjects/shop-value/versions", {"schema": '"int"'})[0] == 409
    registry.ask("PUT", "/mode/shop-value", {"mode": "READWRITE"})
    registry.ask("DELETE", "/subjects/shop-value")
    Log(node).line(name="shop", operation="DELETE", detail="DELETE /subjects/shop-value")
    lines = Log(node).lines(event="change", api="HTTP", principal="User:root", name="shop")
    assert [line["outcome"] for line in lines] == ["ok", "HTTP 409", "ok", "ok"]
    assert lines[0]["detail"].endswith(f"\ngot id={schema_id}")
    assert lines[2]["detail"].endswith('mode="READWRITE"')


def test_a_check_of_a_mirror_says_where_which_secret_went(node, tmp_path):
    (tmp_path / "login").write_text(
        'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=x.PlainLoginModule required '
        'username="mirror" password="${file:password}";\n')
    chronik("mirror", "check", "--source", node.address("LOGIN"), "--source-config", tmp_path / "login",
            "-b", node.bootstrap, expect=None)
    assert_contains(Log(node).line(event="change", api="CheckMirror")["detail"], node.address("LOGIN"),
                    "client=[hidden] ${file:password}")


def test_a_flood_is_bounded_and_counted_and_hides_nobody(node):
    log, mallory, alice = Log(node), *(Connection(node.address("LOGIN"), user) for user in ("mallory", "alice"))
    names, before = [f"m{number:x}" for number in range(20_000)], log.path.stat().st_size
    mallory.call("DeleteGroups", 2, groups_names=names)
    mallory.call("DeleteGroups", 2, groups_names=[f"x{name}" for name in names])
    alice.call("DeleteGroups", 2, groups_names=["x"])
    log.line(event="refused", principal="User:alice")

    def is_counted():
        dropped = sum(line["count"] for line in log.lines(event="dropped", kind="refused", principal="User:mallory"))
        return dropped + len(log.lines(event="refused", principal="User:mallory")) == len(names)

    proc.wait_until("every refusal is written or counted", is_counted)
    assert log.path.stat().st_size - before < 4 * len("".join(names))
    assert metric(node, "chronik_audit_dropped_total") > len(names) / 2


def test_every_api_whose_name_says_that_it_changes_something_is_audited(servers):
    node = servers.broker(PROPERTIES | {"chronik.audit.log": servers.directory / "audit.log"},
                          listeners={"LOGIN": "SASL_PLAINTEXT"}).start()
    root = Connection(node.address("LOGIN"), "root")
    topics = [{"name": name, "num_partitions": 2, "replication_factor": 1} for name in TOPICS]
    ids = [topic["topic_id"] for topic in root.call("CreateTopics", 7, topics=topics)["topics"]]
    generator = Generator(1, ids, node.cluster_id, True)
    verbs = re.compile("Create|Delete|Alter|Update|Elect|Renew|Expire|Register|Unregister|Voter|Commit|Write|Remove")
    # These are the work of coordinators and of members.
    apis = {api.name: (api, version) for _, api, version in targets(node.bootstrap)
            if verbs.search(api.name) and not re.search("ShareGroupState|TopologyDescription", api.name)}
    for name, (api, version) in apis.items():
        def is_audited():
            values = generator.request(api, version)
            if not generator.has_bulk:
                with contextlib.suppress(OSError), (connection := Connection(node.address("LOGIN"), "root", 1)).socket:
                    connection.socket.sendall(frame(api, version, values))
                    receive(connection.socket)
            return Log(node).lines(event="allowed", api=name)

        proc.wait_until(f"{name} is audited", is_audited, every=0, timeout=60)


@pytest.mark.parametrize("is_forwarded", [False, True])
def test_logs_that_nobody_reads_hold_up_only_the_changes_of_who_has_filled_them(servers, is_forwarded):
    def change(connection, group, count):
        resources = [{"resource_type": GROUP, "resource_name": f"{group}{number}",
                      "configs": [{"name": "share.delivery.count.limit", "value": "0" * 30_000 + "3"}]}
                     for number in range(count)]
        connection.socket.sendall(frame(APIS["IncrementalAlterConfigs"], 1, {"resources": resources}))

    cluster = servers.cluster(PROPERTIES, listeners={"LOGIN": "SASL_PLAINTEXT"}, controllers=[1],
                              brokers=[1 + is_forwarded])
    controller, node = cluster.nodes[1].with_console(), cluster.nodes[1 + is_forwarded]
    os.mkfifo(pipe := servers.directory / "pipe")
    reader = os.open(pipe, os.O_RDWR)
    servers.defer(lambda: os.close(reader))
    # The node's own log shares the pipe.
    controller.prefix = ["sh", "-c", f'exec "$@" >{pipe} 2>&1', "-"]
    controller.properties["chronik.audit.log"] = "stderr"
    cluster.start()
    allow(node, "alice", "mallory")
    mallory, alice = (Connection(node.address("LOGIN"), user) for user in ("mallory", "alice"))
    while metric(controller, "chronik_audit_unwritten_bytes") < 8.5 * 2**20:
        change(mallory, "m", 100)
        receive(mallory.socket)
    change(mallory, "more", 1)
    change(alice, "a", 1)
    receive(alice.socket)
    assert urllib.request.urlopen(f"{controller.console}/livez").status == 200
    described = alice.call("DescribeConfigs", 1, resources=[{"resource_type": GROUP, "resource_name": "a0"}])
    assert described["results"][0]["error_code"] == 0
    mallory.socket.settimeout(0.5)
    with pytest.raises(TimeoutError):
        receive(mallory.socket)
    if is_forwarded:
        written = bytearray()
        while b'"more0"' not in written[-200_000:]:
            written += os.read(reader, 1 << 16)
        assert b'"a0"' in written
    else:
        controller.stop()
        assert controller.process.returncode == 0
