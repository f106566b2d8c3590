"""A mirror logs in to its source with each mechanism, from the files in its brokers' secrets folder."""

import re
import shutil
import tarfile

import pytest

from auth.kdc import Kdc
from auth.provider import CLIENT, SCOPE, SECRET, Endpoint, Provider
from auth.test_kerberos import SERVICE, use_kerberos
from harness import client, proc
from harness.brokers import STORES, write_properties
from harness.client import unique
from harness.tools import chronik
from mirror import sites

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]

PASSWORD = 'Module required username="mirror" password="${file:password}";'
LOGINS = {
    "certificate": {"security.protocol": "SSL", "ssl.keystore.location": "keytool.p12",
                    "ssl.keystore.password": "${file:password}"},
    "plain": {"sasl.mechanism": "PLAIN", "sasl.jaas.config": PASSWORD},
    "scram": {"sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": PASSWORD},
    "token": {"sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config":
              f'Module required clientId={CLIENT} clientSecret="${{file:client}}" scope={SCOPE} '
              'ssl.truststore.location="ca.pem";'},
    "kerberos": {"sasl.mechanism": "GSSAPI", "sasl.kerberos.service.name": "kafka",
                 "sasl.jaas.config": 'Module required useKeyTab=true keyTab="keytab" principal="mirror";'},
}


@pytest.fixture(scope="module")
def kdc(module_servers):
    return Kdc(module_servers)


@pytest.fixture(scope="module")
def endpoint(module_servers):
    return Endpoint(module_servers, Provider(module_servers.directory), seconds=3600)


@pytest.fixture(scope="module")
def source(module_servers, kdc, endpoint):
    """A node whose sessions last for two seconds."""
    sasl = "listener.name.sasl_ssl"
    site = sites.site(module_servers, properties={
        "ssl.keystore.location": STORES / "keytool.p12", "ssl.keystore.password": "secret",
        "ssl.truststore.location": STORES / "ca.pem", "listener.name.ssl.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,OAUTHBEARER,GSSAPI", "sasl.kerberos.service.name": "kafka",
        "connections.max.reauth.ms": 2000, "chronik.audit.log": module_servers.directory / "source.audit",
        f"{sasl}.plain.sasl.jaas.config": 'Module required user_mirror="secret";',
        f"{sasl}.scram-sha-512.sasl.jaas.config": "Module required;",
        f"{sasl}.gssapi.sasl.jaas.config": kdc.jaas(SERVICE, kdc.add(SERVICE)),
        f"{sasl}.oauthbearer.sasl.jaas.config": "Module required;",
        "sasl.oauthbearer.jwks.endpoint.url": f"file://{endpoint.provider.keys}",
        "sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "provider",
    }, listeners={"SASL_SSL": "SASL_SSL", "SSL": "SSL"})
    use_kerberos(site.nodes[1], kdc.env["KRB5_CONFIG"])
    site.start()
    client.create_user(site.bootstrap, "mirror", "secret")
    return site


@pytest.fixture(scope="module")
def target(module_servers, kdc):
    secrets = module_servers.directory / "secrets"
    secrets.mkdir()
    for name in ("ca.pem", "keytool.p12"):
        shutil.copy(STORES / name, secrets)
    shutil.copy(kdc.add("mirror"), secrets / "keytab")
    (secrets / "password").write_text("secret\n")
    (secrets / "client").write_text(SECRET)
    site = sites.site(module_servers, properties={
        "chronik.mirrors.secrets.dir": secrets, "chronik.audit.log": module_servers.directory / "target.audit"})
    use_kerberos(site.nodes[1], kdc.env["KRB5_CONFIG"])
    site.start()
    return site


def login_options(source, folder, settings):
    """Returns the address of the source's listener for these client settings, and the option that names them."""
    settings = {"security.protocol": "SASL_SSL", "ssl.truststore.location": "ca.pem", **settings}
    address = f"localhost:{source.nodes[1].ports[settings['security.protocol']]}"
    return address, "--source-config", write_properties(folder / "client.properties", settings)


def assert_copies(source, target, folder, settings):
    """Mirrors a new topic. Returns the mirror and the topic."""
    topic = sites.create_topic(source, unique("orders"))
    client.produce(source.bootstrap, topic, [{"value": b"one"}], **{"enable.idempotence": False})
    mirror = sites.Mirror(target, unique("old"), *login_options(source, folder, settings))
    mirror.start(topic)
    mirror.wait_copied(source, [topic])
    return mirror, topic


@pytest.mark.parametrize("login", LOGINS)
def test_a_mirror_logs_in(source, target, endpoint, tmp_path, login):
    settings = {**LOGINS[login], "sasl.oauthbearer.token.endpoint.url": endpoint.url}
    mirror, _ = assert_copies(source, target, tmp_path, settings)
    mirror("stop", "--yes")


def test_a_mirror_outlives_its_sessions(module_servers, source, target, tmp_path):
    def logins():
        return (module_servers.directory / "source.audit").read_text().count("SaslAuthenticate")

    mirror, topic = assert_copies(source, target, tmp_path, LOGINS["plain"])
    before = logins()
    proc.wait_until("several sessions have ended", lambda: logins() >= before + 10)
    client.produce(source.bootstrap, topic, [{"value": b"two"}])
    mirror.wait_copied(source, [topic])
    assert not re.search(f"WARN.*{mirror.name}", target.nodes[1].output())
    mirror("stop", "--yes")


def test_a_login_at_kafka_1(servers, target, tmp_path):
    old = sites.kafka_site(servers, "1.1.1")
    node = old.nodes[1]
    [node.ports["SASL_PLAINTEXT"]] = proc.free_ports(1)
    listeners = node.urls(["PLAINTEXT", "SASL_PLAINTEXT"])
    node.properties |= {
        "listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "PLAIN",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config":
            'org.apache.kafka.common.security.plain.PlainLoginModule required user_mirror="secret";'}
    old.start()
    mirror, _ = assert_copies(old, target, tmp_path, {**LOGINS["plain"], "security.protocol": "SASL_PLAINTEXT"})
    mirror("stop", "--yes")


def test_a_file_of_the_node_is_refused(source, target, tmp_path):
    settings = {**LOGINS["certificate"], "ssl.keystore.location": STORES / "keytool.p12"}
    options = login_options(source, tmp_path, settings)
    assert "is not in" in chronik("mirror", "check", "--source", *options, "-b", target.bootstrap, expect=1)


def test_the_client_settings_are_never_shown(module_servers, source, target, tmp_path):
    def show(*arguments):
        return chronik(*arguments, "-b", target.bootstrap)

    hidden = unique("hidden")
    mirror, _ = assert_copies(source, target, tmp_path, {**LOGINS["certificate"], "note": hidden})
    key = f"chronik.mirror.{mirror.name}.client"

    def feed():
        text = b"".join(message.value() for message in client.read_messages(target.bootstrap, "__meta")).decode()
        return key in text and text

    show("debug", "bundle", tmp_path / "bundle.tar.gz")
    with tarfile.open(tmp_path / "bundle.tar.gz") as bundle:
        files = b"".join(bundle.extractfile(file).read() for file in bundle if file.isfile()).decode()
    for text in (files, show("config", "describe"), show("metadata", "dump"), proc.wait_until("the feed", feed)):
        assert key in text and hidden not in text
    for text in (show("config", "describe", "1", "--all"), mirror("describe", "-o", "json"), target.nodes[1].output(),
                 (module_servers.directory / "target.audit").read_text()):
        assert hidden not in text
    mirror("stop", "--yes")
