"""A user gets and loses a right through a group in Keycloak: in a Kafka client, the registry, a table and the console.

The consumer and the browser log in once and keep running, so they learn of each change through a refreshed token.
"""

import json
import shutil
import time
import urllib.parse
import urllib.request

import pytest
from confluent_kafka import KafkaError, KafkaException, TopicPartition

from harness import client, install, proc
from harness.brokers import AUTHORIZER, REPLICATED, STORES
from harness.registry import ORDER, Registry, order
from product import test_console
from tables.tabling import APPEND, Catalog, Reader, ReaderFailed, create
from tables.test_table_readers import s3
from tiered.tiering import commands, folder

pytestmark = [pytest.mark.chronik_only, pytest.mark.long]
browser = test_console.browser
TOKEN_SECONDS = 15


class Keycloak:
    """Has the realm `shop`, with the group analysts, the users alice and admin, and the client `chronik`."""

    def __init__(self, servers):
        # It writes to its own folder.
        home = shutil.copytree(install.keycloak(), servers.directory / "keycloak")
        [port] = proc.free_ports(1)
        self.url = f"http://127.0.0.1:{port}"
        self.issuer = f"{self.url}/realms/shop"
        command = [home / "bin/kc.sh", "start-dev", "--http-host=127.0.0.1", f"--http-port={port}"]
        program = servers.program("keycloak", command, env={
            "KC_BOOTSTRAP_ADMIN_USERNAME": "root", "KC_BOOTSTRAP_ADMIN_PASSWORD": "root",
            "JAVA_OPTS": " ".join(["-Xmx1g", *install.LIGHT_JVM])})
        program.wait_for_output("Listening on")
        proc.eventually(lambda: self.administer("GET", ""), retry_on=OSError, timeout=300)

    def create_realm(self, console):
        mappers = {"group-membership": {"claim.name": "groups", "full.path": "false"},
                   "audience": {"included.custom.audience": "kafka"}}
        self.administer("POST", "", {
            "realm": "shop", "enabled": True, "accessTokenLifespan": TOKEN_SECONDS, "groups": [{"name": "analysts"}],
            "users": [{"username": name, "enabled": True, "firstName": name, "lastName": name,
                       "email": f"{name}@example.test", "credentials": [{"type": "password", "value": name}]}
                      for name in ("alice", "admin")],
            "clients": [{
                "clientId": "chronik", "publicClient": True, "directAccessGrantsEnabled": True,
                "redirectUris": [f"{console}/login/callback"],
                "protocolMappers": [{"name": name, "protocol": "openid-connect",
                                     "protocolMapper": f"oidc-{name}-mapper",
                                     "config": config | {"access.token.claim": "true"}}
                                    for name, config in mappers.items()]}]})

    def token(self, user, realm="shop", client_id="chronik"):
        form = {"grant_type": "password", "client_id": client_id, "username": user, "password": user}
        url = f"{self.url}/realms/{realm}/protocol/openid-connect/token"
        return json.load(urllib.request.urlopen(url, urllib.parse.urlencode(form).encode()))["access_token"]

    def administer(self, method, path, body=None):
        return bearing(self.url, self.token("root", "master", "admin-cli")).ask(method, f"/admin/realms{path}", body)

    def set_membership(self, is_member):
        [user], [group] = (self.administer("GET", f"/shop/{path}") for path in ("users?username=alice", "groups"))
        self.administer("PUT" if is_member else "DELETE", f"/shop/users/{user['id']}/groups/{group['id']}")


def bearing(url, token):
    http = Registry(url)
    http.headers["Authorization"] = f"Bearer {token}"
    return http


def start_cluster(servers, keycloak):
    """Returns three nodes, and the URL of the first one's console."""
    cluster = servers.cluster(AUTHORIZER | REPLICATED | folder(servers) | {
        "super.users": "User:ANONYMOUS;User:admin", "sasl.enabled.mechanisms": "OAUTHBEARER,SCRAM-SHA-512",
        "sasl.oauthbearer.jwks.endpoint.url": f"{keycloak.issuer}/protocol/openid-connect/certs",
        "sasl.oauthbearer.expected.issuer": keycloak.issuer, "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.sub.claim.name": "preferred_username", "sasl.oauthbearer.clock.skew.seconds": 0,
        "chronik.sasl.oauthbearer.groups.claim.name": "groups", "chronik.sasl.oauthbearer.user.prefix": "sso/",
        "chronik.console.oidc.client.id": "chronik", "chronik.console.tls.listener": "TLS",
        "ssl.keystore.location": STORES / "node.pem", "chronik.audit.reads": "orders",
        "chronik.audit.log": servers.directory / "audit.log",
    }, listeners={"LOGIN": "SASL_PLAINTEXT", "TLS": "SSL"})
    for node in cluster.nodes.values():
        node.with_registry().with_console()
    keycloak.create_realm(console := cluster.nodes[1].console.replace("http:", "https:"))
    return cluster.start(), console


def test_a_user_gets_and_loses_a_right_through_a_group(servers, browser):
    def consumes():
        consumer.assign([TopicPartition("orders", 0, 0)])
        if any(not message.error() for message in consumer.consume(100, 3)):
            return True
        # librdkafka reports a refusal only once to the application that polls.
        error = consumer.list_topics("orders", timeout=10).topics["orders"].error
        return False if error and error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED else None

    def sees_schema(user="alice"):
        status, _ = bearing(node.registry, keycloak.token(user)).send("GET", "/subjects/orders-value/versions/1")
        return {200: True, 403: False}[status]

    def queries():
        catalog = Catalog(f"{node.registry}/iceberg", None, (("token", keycloak.token("alice")),))
        try:
            return pyiceberg(catalog, "rows", "orders")[0]["item"] == "oolong"
        except ReaderFailed as error:
            return False if "NoSuchTable" in str(error) else error

    def browses(path, text):
        page.goto(path)
        assert "sso/alice" in page.content(), "the session has ended"
        return text in page.content()

    def expect(is_allowed):
        def check():
            found = {"consumer": consumes(), "registry": sees_schema(), "table": queries(),
                     "console's records": browses("/records?topic=orders", "oolong"),
                     "console's schemas": browses("/schemas", "orders-value")}
            assert found == dict.fromkeys(found, is_allowed)

        began = time.monotonic()
        proc.eventually(check, retry_on=(AssertionError, KafkaException))
        print(f"{'allowed' if is_allowed else 'refused'} everywhere after {time.monotonic() - began:.0f} s")

    keycloak = Keycloak(servers)
    cluster, console = start_cluster(servers, keycloak)
    node, run, pyiceberg = cluster.nodes[2], commands(cluster), Reader(servers, "PyIceberg")
    client.create_user(cluster.bootstrap, "admin", "secret")
    create(cluster.bootstrap, "orders", APPEND)
    schema = proc.eventually(lambda: Registry(node.registry, "admin:secret").register("orders-value", ORDER))
    client.produce(cluster.bootstrap, "orders", [{"value": order(schema, "oolong")}])
    Catalog.of(node, "admin:secret").wait_current(cluster.bootstrap, "orders")
    run("acl add Group:analysts read topic:orders")
    run("acl add * read group:unused")

    page = browser.new_page(base_url=console, ignore_https_errors=True)
    servers.defer(page.close)
    page.set_default_timeout(proc.DEADLINE * 1000)
    page.goto(f"{cluster.nodes[1].console}/topics")
    page.click("text=Log in with OpenID Connect")
    page.fill("#username", "alice")
    page.fill("#password", "alice")
    page.click("#kc-login")
    page.wait_for_url(f"{console}/topics")
    consumer = client.consumer(node.address("LOGIN"), **{
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER",
        "topic.metadata.refresh.interval.ms": 1000,
        "oauth_cb": lambda _: (keycloak.token("alice"), time.time() + TOKEN_SECONDS / 2)})
    servers.defer(consumer.close)

    expect(False)
    assert not sees_schema("admin"), "Keycloak's admin is not the super user"
    keycloak.set_membership(True)
    expect(True)
    table = bearing(node.registry, keycloak.token("alice")).ask("GET", "/iceberg/v1/namespaces/kafka/tables/orders")
    assert s3(table["config"], "GET", table["metadata-location"])[0] == 200
    keycloak.set_membership(False)
    expect(False)
    proc.wait_until("her keys end", lambda: s3(table["config"], "GET", table["metadata-location"])[0] == 403, every=1)
    events = map(json.loads, (servers.directory / "audit.log").read_text().split("\n")[:-1])
    assert {one["api"] for one in events if (one["event"], one.get("principal")) == ("read", "User:sso/alice")} >= {
        "Fetch", "HTTP"}
