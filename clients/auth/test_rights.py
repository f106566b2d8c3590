"""Authorization, compared with Apache Kafka.

`Matrix.java` sends every API at its oldest and newest version with every set of ACLs. Both brokers must return the
same error codes in the same fields. The short form leaves out the sets that lack exactly one right.
"""

import struct

import pytest

from harness import install, proc
from harness.brokers import AUTHORIZER, connect, request
from harness.options import sized

PROPERTIES = {**AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
# ApiVersions, SaslHandshake and SaslAuthenticate need no rights. FetchSnapshot and ControllerRegistration are not
# answered if they have only one field of each kind. Kafka's controllers announce DescribeDelegationToken and
# DescribeUserScramCredentials, but cannot answer them.
EXCLUDED = {"PLAINTEXT": {17, 18, 36, 59, 70}, "CONTROLLER": {17, 18, 36, 59, 70, 41, 50}}


def served_apis(address):
    with connect(address) as sock:
        return {key for key, _, _ in struct.iter_unpack(">hhh", request(sock, 18, 0)[6:])}


def matrix(broker, apis):
    """Returns (listener, API, version, rights) -> error codes."""
    arguments = [word for name, keys in apis.items() for word in (broker.ports[name], ",".join(map(str, sorted(keys))))]
    out = proc.run(install.java("Matrix", *arguments, *sized(["quick"], []), heap="512m"), timeout=1800)
    return {tuple(words[:4]): words[4:] for words in map(str.split, out.splitlines())}


@pytest.mark.with_kafka
def test_every_api_is_allowed_and_denied_as_by_kafka(servers):
    chronik, kafka = (servers.broker(PROPERTIES, kind=kind).start() for kind in ("chronik", "kafka"))
    apis = {name: served_apis(chronik.address(name)) & served_apis(kafka.address(name)) - excluded
            for name, excluded in EXCLUDED.items()}
    found, expected = matrix(chronik, apis), matrix(kafka, apis)
    assert len(expected) > 100
    # Without a plugin, Kafka refuses every authorized description as unsupported. Chronik finds this one invalid.
    expected |= {cell: ["errorCode=42"] for cell, codes in expected.items()
                 if cell[1] == "StreamsGroupTopologyDescriptionUpdate" and codes == ["errorCode=35"]}
    differences = [f"{cell}: {found.get(cell)}, Kafka: {codes}" for cell, codes in expected.items()
                   if found.get(cell) != codes]
    assert not differences, f"{len(differences)} of {len(expected)} cells differ:\n" + "\n".join(differences[:40])


@pytest.mark.long
def test_acls_users_and_quotas_survive_when_kafka_and_chronik_take_turns_on_a_directory(servers):
    def describe():
        texts = [tools("acls", "--list")]
        texts += [tools("configs", "--describe", "--entity-type", kind) for kind in ("users", "clients", "ips")]
        return sorted(line.strip() for text in texts for line in text.splitlines() if line.strip())

    kafka = servers.broker(PROPERTIES, kind="kafka")
    tools, described = kafka.tools, []
    for turn, broker in enumerate((kafka, servers.successor(kafka, "chronik"), kafka)):
        broker.start()
        assert describe() == described
        tools("acls", "--add", "--allow-principal", f"User:user-{turn}", "--operation", "Read", "--topic", f"of-{turn}")
        for entity, config in [
            (f"users --entity-name user-{turn}", "SCRAM-SHA-256=[iterations=8192,password=secret]"),
            (f"users --entity-name user-{turn}", "producer_byte_rate=1000"),
            ("clients --entity-default", f"request_percentage={turn + 1}000"),
            (f"ips --entity-name 127.0.5.{turn}", "connection_creation_rate=100"),
        ]:
            tools("configs", "--alter", "--entity-type", *entity.split(), "--add-config", config)
        tools.shows("configs --describe --entity-type ips", f"127.0.5.{turn}")
        described = describe()
        assert len(described) >= 4 * (turn + 1)
        broker.stop()
