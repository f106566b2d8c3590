"""Kerberos (SASL/GSSAPI) with MIT's KDC: Java, kcat, the commands and the console log in, and so do nodes."""

import re
import socket
import struct
import urllib.error
import urllib.parse
import urllib.request

import pytest

from auth.kdc import ETYPES, MODULE, REALM, Kdc
from harness import client, install, load, proc
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER, connect, receive, request, write_properties
from harness.client import unique
from harness.marks import short_form
from harness.options import options, sized
from harness.tools import Tools, chronik

SERVICE = "kafka/localhost"
LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "GSSAPI", "sasl.kerberos.service.name": "kafka"}
# Users whose names start with "admin" or "Admin" are super users, also those of OTHER.TEST.
RULES = r"RULE:[1:$1@$0]([Aa]dmin.*@.*\\.TEST)s/[-@].*///L,DEFAULT"
SASL_HANDSHAKE, SASL_AUTHENTICATE, AUTHENTICATION_FAILED = 17, 36, 58


def use_kerberos(node, config, java_option=""):
    """Gives a node its `krb5.conf`, and the host name that is in its principal."""
    node.prefix = ["env", f"KAFKA_OPTS={java_option} -Djava.security.krb5.conf={config}"]
    for key in ("advertised.listeners", "controller.quorum.voters"):
        if key in node.properties:
            node.properties[key] = node.properties[key].replace("127.0.0.1", "localhost")
    return node


def start_broker(servers, kdc, config, **more):
    """Starts a node with the listener KERBEROS, whose keytab is named in a JAAS file."""
    jaas = servers.directory / "jaas.conf"
    jaas.write_text(f"KafkaServer {{ {kdc.jaas(SERVICE, kdc.keytab)} }};")
    node = servers.broker({
        **AUTHORIZER, "super.users": "User:ANONYMOUS;User:admin", "sasl.kerberos.service.name": "kafka",
        "sasl.kerberos.principal.to.local.rules": RULES, **more}, listeners={"KERBEROS": "SASL_PLAINTEXT"})
    node.kerberos = f"localhost:{node.ports['KERBEROS']}"
    return use_kerberos(node, config, f"-Djava.security.auth.login.config={jaas}").start()


@pytest.fixture(scope="module")
def kdc(module_servers):
    made = Kdc(module_servers)
    made.keytab = made.add(SERVICE)
    return made


@pytest.fixture(scope="module")
def broker(module_servers, kdc):
    listeners = ("chronik.http.listener", "chronik.registry.listener") if options.kind == "chronik" else ()
    console = {key: f"127.0.0.1:{proc.free_ports(1)[0]}" for key in listeners}
    return start_broker(module_servers, kdc, kdc.env["KRB5_CONFIG"], **console)


def kcat_command(address, *args):
    settings = {**LOGIN, "sasl.kerberos.min.time.before.relogin": 0, "broker.address.family": "v4",
                "api.version.request.timeout.ms": proc.DEADLINE * 1000}
    return [install.kcat(), "-b", address, "-m", proc.DEADLINE,
            *(f"-X{key}={value}" for key, value in settings.items()), *args]


def client_config(kdc, jaas):
    return write_properties(kdc.directory / unique("client"), {**LOGIN, "sasl.jaas.config": jaas})


def command(address, kdc, jaas, *args, env=None, **process):
    return chronik(*args, "-b", address, "--command-config", client_config(kdc, jaas), env=env or kdc.env, **process)


def first_token(servers, broker, env):
    """Returns the token with which kcat would log in. kcat talks to a proxy, which keeps the token from the broker."""
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.settimeout(proc.DEADLINE)
        kcat = servers.program(unique("kcat"), kcat_command(f"localhost:{proxy.getsockname()[1]}", "-L"), env=env)
        try:
            # The broker closes a connection that does not log in soon, so this one is opened last.
            with proxy.accept()[0] as sock, connect(broker.kerberos, proc.DEADLINE) as upstream:
                sock.settimeout(proc.DEADLINE)
                while struct.unpack_from(">h", frame := receive(sock))[0] != SASL_AUTHENTICATE:
                    upstream.sendall(struct.pack(">i", len(frame)) + frame)
                    answer = receive(upstream)
                    sock.sendall(struct.pack(">i", len(answer)) + answer)
        finally:
            kcat.kill()
    # Skips the header with its client id, and the token's length.
    return frame[10 + struct.unpack_from(">h", frame, 8)[0] + 4:]


def present(broker, token):
    """Starts a login. Returns the error code and the rest of the response."""
    with connect(broker.kerberos, proc.DEADLINE) as sock:
        assert request(sock, SASL_HANDSHAKE, 1, b"\0\6GSSAPI")[:2] == b"\0\0"
        answer = request(sock, SASL_AUTHENTICATE, 0, struct.pack(">i", len(token)) + token)
    return struct.unpack_from(">h", answer)[0], answer[2:].decode(errors="replace")


def assert_refused(broker, token, reason):
    code, message = present(broker, token)
    assert code == AUTHENTICATION_FAILED
    assert broker.kind != "chronik" or reason in message


@pytest.mark.parametrize("etype", short_form(ETYPES, 18, 20))
def test_clients_log_in_after_the_keytab_got_a_key_of_another_type(broker, kdc, etype):
    kdc.rotate(SERVICE, etype)
    user, topic = unique("Admin"), client.create_topic(broker.bootstrap, "kerberos")
    keytab = kdc.add(user, etype)
    proc.run(kcat_command(broker.kerberos, "-P", "-t", topic), stdin="one\ntwo\n", env=kdc.kinit(user, keytab))
    jaas, java = kdc.jaas(user, keytab), {"KAFKA_OPTS": f"-Djava.security.krb5.conf={kdc.env['KRB5_CONFIG']}"}
    assert f"{topic}:0:2" in Tools(broker.kerberos)("get-offsets", "--topic", topic, "--command-config",
                                                    client_config(kdc, jaas), env=java)
    assert topic in command(broker.kerberos, kdc, jaas, "topic", "list")
    issued = rf"TGS_REQ .* tkt=[\w-]+\({etype}\), ses=[\w-]+\({etype}\)}}, {user}@"
    kdc.program.wait_until("the KDC has logged three tickets of that type",
                           lambda: len(re.findall(issued, kdc.program.output())) >= 3)


def test_commands_use_the_ticket_cache_and_the_rights_of_the_short_name(broker, kdc):
    topic, cached = client.create_topic(broker.bootstrap, "hers"), f"{MODULE} useTicketCache=true;"
    env = kdc.kinit("alice/laptop", kdc.add("alice/laptop"))
    assert topic not in command(broker.kerberos, kdc, cached, "topic", "list", env=env)
    broker.tools("acls", "--add", "--allow-principal", "User:alice", "--operation", "Describe", "--topic", topic)
    proc.wait_until("alice sees it", lambda: topic in command(broker.kerberos, kdc, cached, "topic", "list", env=env))

    def failure(jaas, env=None, address=broker.kerberos):
        return command(address, kdc, jaas, "topic", "list", env=env, expect="failure")

    assert_contains(failure(cached, {**env, "KRB5CCNAME": f"{kdc.directory}/none"}), "ticket cache", "kinit")
    assert_contains(failure(cached, env, broker.address("KERBEROS")), "kafka/127.0.0.1", "does not know the service")
    stale = kdc.jaas("bob", kdc.add("bob"))
    kdc.admin("cpw", "-randkey", "bob")
    assert_contains(failure(stale), f"log in as bob@{REALM}", "the keytab is out of date")


def test_a_replayed_ticket_is_refused(servers, broker, kdc):
    token = first_token(servers, broker, kdc.kinit("eve", kdc.add("eve")))
    assert present(broker, token)[0] == 0
    assert_refused(broker, token, f"the login of eve@{REALM} is a replay")


def test_a_ticket_of_a_foreign_kdc_is_refused(servers, broker):
    foreign = Kdc(servers, "foreign")
    foreign.add(SERVICE)
    assert_refused(broker, first_token(servers, broker, foreign.kinit("admin", foreign.add("admin"))), "no key")


@pytest.mark.long
@pytest.mark.chronik_only
def test_an_expired_ticket_is_refused(servers, kdc):
    strict, keytab = start_broker(servers, kdc, kdc.write_config("strict.conf", clockskew=1)), kdc.add("brief")
    # On a busy machine the ticket may expire before kcat has used it.
    token = proc.eventually(lambda: first_token(servers, strict, kdc.kinit("brief", keytab, "-l", "5s")),
                            retry_on=(OSError, proc.Failed))
    proc.eventually(lambda: assert_refused(strict, token, "has expired"), retry_on=(AssertionError, OSError))


@pytest.mark.chronik_only
def test_users_of_a_trusted_realm_need_a_rule(servers, broker, kdc):
    other, topic = Kdc(servers, "other", "OTHER.TEST"), client.create_topic(broker.bootstrap, "shared")
    kdc.trust(other)
    assert topic in command(broker.kerberos, other, other.jaas("admin", other.add("admin")), "topic", "list")
    assert "makes a user name of alice@OTHER.TEST" in command(
        broker.kerberos, other, other.jaas("alice", other.add("alice")), "topic", "list", expect="failure")


@pytest.mark.chronik_only
@pytest.mark.parametrize("etype", short_form(ETYPES, 18, 20))
def test_the_console_takes_a_kerberos_password(broker, kdc, etype):
    user, topic = unique("admin"), client.create_topic(broker.bootstrap, "shown")
    # A random salt, which only the KDC's reply tells.
    kdc.admin("addprinc", "-pw", "s\u00e9same", "-e", f"{ETYPES[etype]}:special", user)
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
    site = f"http://{broker.properties['chronik.http.listener']}"

    def log_in(password, name=user):
        form = urllib.parse.urlencode({"user": name, "password": password, "next": "/topics"}).encode()
        return browser.open(urllib.request.Request(f"{site}/login", form, {"Origin": site})).read().decode()

    with pytest.raises(urllib.error.HTTPError, match="401"):
        log_in("wrong")
    # The name must not add options to the JAAS entry that the console builds.
    with pytest.raises(urllib.error.HTTPError, match="401"):
        log_in("", f"x\n useKeyTab=true keyTab='{kdc.keytab}' principal='{SERVICE}'; //")
    assert topic in log_in("s\u00e9same")
    # Only the name that the rules make of the principal may describe this subject. Others get 403.
    with pytest.raises(urllib.error.HTTPError, match="404"):
        browser.open(f"{site}/schema?subject=absent-value")


@pytest.mark.long
@pytest.mark.chronik_only
def test_a_command_renews_the_ticket_of_the_cache(servers):
    kdc = Kdc(servers, lifetime="6s")
    kdc.keytab = kdc.add(SERVICE)
    node = start_broker(servers, kdc, kdc.env["KRB5_CONFIG"], **{"connections.max.reauth.ms": 1000})
    topic, config = client.create_topic(node.bootstrap, "tail"), client_config(kdc, f"{MODULE} useTicketCache=true;")
    with config.open("a") as file:
        file.write("sasl.kerberos.ticket.renew.window.factor=0.4\n")
    reader = servers.program("reader", [install.chronik_binary(), "consume", topic, "--follow", "-b", node.kerberos,
                                        "--command-config", config], env=kdc.kinit("admin", kdc.add("admin"), "-r1h"))
    renewal = rf"TGS_REQ .* ISSUE: .* admin@{REALM} for krbtgt"
    reader.wait_until("four renewals", lambda: len(re.findall(renewal, kdc.program.output())) >= 4)
    client.produce(node.bootstrap, topic, [{"value": "still there"}])
    reader.wait_for_output("still there")


@pytest.mark.chronik_only
def test_the_only_controller_starts_without_a_kdc(servers, kdc):
    config = servers.directory / "krb5.conf"
    config.write_text(f"[libdefaults]\ndefault_realm = {REALM}\n")
    node = servers.broker({"sasl.kerberos.service.name": "kafka",
                           "listener.name.controller.gssapi.sasl.jaas.config": kdc.jaas(SERVICE, kdc.keytab)},
                          listeners={"CONTROLLER": "SASL_PLAINTEXT"})
    client.create_topic(use_kerberos(node, config).start().bootstrap, "alone")


@pytest.mark.chronik_only
@pytest.mark.parametrize("third", short_form(["chronik", "kafka"], "chronik"))
def test_nodes_log_in_to_each_other_and_outlive_their_tickets_and_keys(servers, third):
    # In the short form no ticket expires: each is replaced as early as `min.time.before.relogin` allows.
    kdc = Kdc(servers, lifetime=sized("10h", "15s"))
    jaas = kdc.jaas(SERVICE, kdc.add(SERVICE))
    cluster = servers.cluster({
        **AUTHORIZER, "super.users": "User:ANONYMOUS;User:kafka", "inter.broker.listener.name": "NODES",
        "min.insync.replicas": 2, "sasl.kerberos.service.name": "kafka", "sasl.kerberos.min.time.before.relogin": 2000,
        "sasl.kerberos.ticket.renew.window.factor": sized(0, 0.5), "sasl.kerberos.ticket.renew.jitter": sized(0, 0.05),
        "connections.max.reauth.ms": sized(0, 10_000),
        **{f"listener.name.{name}.gssapi.sasl.jaas.config": jaas for name in ("controller", "nodes")},
    }, kinds={1: "chronik", 2: "chronik", 3: third},
        listeners={"CONTROLLER": "SASL_PLAINTEXT", "NODES": "SASL_PLAINTEXT"})
    for node in cluster.nodes.values():
        use_kerberos(node, kdc.env["KRB5_CONFIG"])
    topic = client.create_topic(cluster.start().bootstrap, "load", 3, 3)
    client.wait_in_sync(cluster)
    writer = load.Writer(servers, cluster.bootstrap, load.partitions(topic, 3), rate=sized(20, 200))

    def logins():
        return len(re.findall(r"AS_REQ .* ISSUE", kdc.program.output()))

    kdc.rotate(SERVICE, 20)
    # Each of the three nodes has tickets for each of its two listeners.
    before = logins()
    proc.wait_until("the tickets were replaced twice", lambda: logins() >= before + 2 * 2 * 3, every=0.2)
    if options.long:
        kdc.program.kill()
        cluster.nodes[1].wait_for_output("could not renew a Kerberos ticket")
        kdc.program.start()
        kdc.wait_ready()
    for id_ in sized([1], [1, 2, 3]):
        cluster.nodes[id_].stop()
        cluster.nodes[id_].start()
        client.wait_in_sync(cluster)
    load.wait_for_progress([writer])
    writer.stop()
    load.verify(cluster.bootstrap, topic, [writer])
