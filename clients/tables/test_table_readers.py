"""Six readers query tables, and each answer equals what a consumer of the topic computes.

A reader is told the catalog's URL and a Kafka login, and nothing of the store. It is asked for all rows, for their
count, and for those that match filters on each column. The short form has PyIceberg and DuckDB, and a few of the
filters. The long form checks the table in docs/design/tables.md, and writes it with UPDATE_EXPECT=1.
"""

import datetime
import functools
import hashlib
import hmac
import http.client
import json
import math
import operator
import os
import random
import re
import time

import pytest

from harness import client, install, proc, stores
from harness.brokers import AUTHORIZER, SCRAM_LISTENER
from harness.marks import short_form
from harness.options import options, sized
from harness.registry import framed
from harness.tools import chronik
from tables import cases, rows, tabling
from tables.tabling import APPEND, LACKS_NULL, READERS, UPSERT, Catalog, Reader, ReaderFailed
from tiered import tiering

pytestmark = pytest.mark.chronik_only
PAGE = install.ROOT / "docs/design/tables.md"
TUTORIAL = install.ROOT / "docs/use/first-table.md"
ADMIN, ALICE = "admin:secret", "alice:secret"
# The title in the page, how the topic is filled, and whether its table is then merged and its snapshots expire.
CASES = {
    "avro": ("every type of Avro", cases.avro, False),
    "protobuf": ("every type of Protobuf", cases.protobuf, False),
    "json": ("every type of JSON Schema", cases.json_schema, False),
    "plain": ("declared JSON", cases.plain_json, False),
    "raw.bytes": ("raw bytes, keys, headers and tombstones", cases.raw, False),
    "bad": ("bad records", cases.bad_records, False),
    "transactions": ("aborted transactions", cases.transactions, False),
    "empty": ("an empty table", cases.empty, False),
    "changes": ("added, widened, renamed and unfit fields", cases.changes, False),
    "upserts": ("upserts", cases.upserts, False),
    "merged-avro": ("every type of Avro, after merges and expiry", cases.avro, True),
    "merged-changes": ("changed fields, after merges and expiry", cases.changes, True),
    "merged-upserts": ("upserts, after merges and expiry", cases.upserts, True),
}
# The first values beyond the types that two columns have before they are widened. See the page's note 4.
NARROW = {("price",): 1 << 128, ("amount",): 10 ** 7}
UNMAINTAINED = {"chronik.table.maintenance": "false"}
OPERATORS = {"=": operator.eq, ">=": operator.ge, "<": operator.lt}


@pytest.fixture(scope="module")
def node(module_servers):
    properties = {**AUTHORIZER, **SCRAM_LISTENER, **tiering.folder(module_servers),
                  "super.users": "User:ANONYMOUS;User:admin", "transaction.state.log.num.partitions": 1,
                  "chronik.audit.log": module_servers.directory / "audit.log"}
    node = module_servers.broker(properties, listeners={"SECURED": "SASL_PLAINTEXT"}).with_registry().start()
    for user in ("admin", "alice"):
        client.create_user(node.bootstrap, user, "secret")
    chronik("acl", "add", "alice", "read", "topic:open*", "-b", node.bootstrap)
    proc.wait_until("alice can log in", lambda: Catalog.of(node, ALICE).send("GET", "config")[0] == 200)
    return node


@pytest.fixture(scope="module")
def readers(module_servers):
    return functools.cache(lambda name: Reader(module_servers, name))


def maintain(topic, pyiceberg, keys):
    def is_merged():
        return [one["summary"]["operation"] for one in topic.catalog.metadata(topic.name)["snapshots"]] == ["replace"]

    tabling.alter(topic.node.bootstrap, topic.name, {"chronik.table.maintenance": "true",
                                                     "chronik.table.snapshot.retention.ms": 0})
    proc.wait_until("the files are merged and the old snapshots expire", is_merged)
    tabling.wait_no_orphans(pyiceberg, topic.catalog, topic.name, keys)


@pytest.fixture(scope="module")
def filled(module_servers, node, readers):
    """Returns the topic of a case, which is filled on first use, with the `rows` and the `schema` of its table."""
    def keys(bucket=module_servers.directory / "bucket"):
        return [os.path.relpath(f"{folder}/{name}", bucket) for folder, _, names in os.walk(bucket) for name in names]

    @functools.cache
    def fill(case):
        _, write, is_maintained = CASES[case]
        config = (UPSERT if write is cases.upserts else APPEND) | UNMAINTAINED
        write(topic := cases.Topic(node, ADMIN, random.Random(options.seed), f"open-{case}", config))
        if is_maintained:
            maintain(topic, readers("PyIceberg"), keys)
        topic.rows, topic.schema = topic.expected(), rows.schema_of(topic.catalog.metadata(topic.name))
        # Some cases have values that fit no column. Verify then fails, without having found a difference.
        verdict = chronik("table", "verify", topic.name, "-b", node.bootstrap, expect=None)
        assert re.search(": (0 differences|the result is inconclusive)", verdict), verdict
        return topic

    return fill


def columns(struct, parent=()):
    """Yields the path and the type of each column that is in no list or map."""
    for field in struct["fields"]:
        path, kind = (*parent, field["name"]), field["type"]
        if isinstance(kind, str) or kind["type"] == "struct":
            yield path, kind
        if isinstance(kind, dict) and kind["type"] == "struct":
            yield from columns(kind, path)


def cell(row, path):
    return functools.reduce(lambda parent, name: parent and parent[name], path, row)


def is_literal(value):
    """The spaces in a text of JSON are not known, and the readers disagree on what NaN is greater than."""
    if isinstance(value, str):
        return value != "NaN" and value[:1] not in ("{", "[")
    return value is not None and not (isinstance(value, float) and math.isinf(value))


def filters(table, schema, rng):
    """Yields lists of conditions: `is null`, `=` and a range for each column."""
    has_values = any(not field["name"].startswith("_kafka") for field in schema["fields"][1:])
    for path, kind in columns(schema):
        # Chronik's own columns are the same in all tables, so those with many others leave most of them out.
        if has_values and path[0] in ("_kafka_partition", "_kafka_key", "_kafka_tombstone", "_kafka_value"):
            continue
        yield [(path, "is null", None)]
        found = {cell(row, path) for row in table} - {None} if isinstance(kind, str) else ()
        values = sorted(filter(is_literal, found)) if path != ("_kafka_error",) else []
        if values:
            yield [(path, "=", rng.choice(values))]
        if len(values) > 1 and kind != "boolean" and (kind != "string" or len(values) == len(found)):
            low, high = sorted(rng.sample(values, 2))
            yield [(path, ">=", low), (path, "<", high)]


def matches(row, path, how, value):
    found = cell(row, path)
    return found is None if how == "is null" else found not in (None, "NaN") and OPERATORS[how](found, value)


def own_fault(reader, case, path, kind):
    """Returns the number of the page's note on a fault of the reader that this filter meets, if any."""
    if reader == "ClickHouse" and isinstance(kind, dict):
        return 2
    if reader == "ClickHouse" and case in ("changes", "plain", "bad") and len(path) > 1:
        return 3
    return 3 if (reader, case, path[1:]) == ("Daft", "changes", ("country",)) else None


@pytest.mark.parametrize("case", short_form(CASES, "avro", "protobuf", "json", "bad", "upserts", "merged-changes"))
@pytest.mark.parametrize("name", short_form(READERS, "PyIceberg", "DuckDB"))
def test_answers_equal_those_of_a_consumer(node, filled, readers, name, case, rng):
    topic, notes = filled(case), set()
    ask, kinds = functools.partial(readers(name), Catalog.of(node, ALICE)), dict(columns(topic.schema))
    found = ask("rows", topic.name)
    if (wrong := rows.differences(found, topic.rows, topic.schema)) and name in LACKS_NULL:
        note, lacks_null = LACKS_NULL[name]
        wrong, notes = rows.differences(found, topic.rows, topic.schema, lacks_null=lacks_null), {note}
    assert ask("count", topic.name) == len(topic.rows)
    table = [rows.comparable(row, topic.schema) for row in topic.rows]
    chosen = list(filters(table, topic.schema, rng))
    if (name, case) == ("PyIceberg", "changes"):
        notes.add(4)
        chosen = [one for one in chosen if not any(abs(value or 0) >= NARROW[path] for path, _, value in one
                                                   if path in NARROW)]
    for conditions in sized(rng.sample(chosen, 5), chosen):
        path = conditions[0][0]
        if note := own_fault(name, case, path, kinds[path]):
            notes.add(note)
            continue
        wanted = sorted(rows.position(row) for row in table if all(matches(row, *one) for one in conditions))
        try:
            if (found := sorted(map(rows.position, ask("positions", topic.name, conditions)))) != wanted:
                wrong.append(f"{conditions}: {len(found)} rows instead of {len(wanted)}")
        except ReaderFailed as error:
            wrong.append(f"{conditions}: {error!s:.300}")
    assert not wrong, "\n".join(wrong)
    if options.long:
        check_page(CASES[case][0], name, "equal" + "".join(f" ({note})" for note in sorted(notes)))


def check_page(title, reader, result):
    page = PAGE.read_text()
    line = re.search(rf"(?m)^\| {re.escape(title)} \|.*", page)[0]
    cells = [one.strip() for one in line.strip("|").split("|")]
    cells[1 + READERS.index(reader)] = result
    if os.environ.get("UPDATE_EXPECT"):
        PAGE.write_text(page.replace(line, f"| {' | '.join(cells)} |"))
    else:
        assert line == f"| {' | '.join(cells)} |", "run this with UPDATE_EXPECT=1"


@pytest.fixture(scope="module")
def open_node(module_servers):
    node = module_servers.broker(tiering.folder(module_servers, "open-bucket")).with_registry().start()
    node.topic = cases.Topic(node, None, None, "orders", APPEND)
    node.topic.commit([b"tea", b"coffee"])
    return node


@pytest.mark.parametrize("name", short_form(READERS, "PyIceberg", "DuckDB"))
def test_a_cluster_without_logins_needs_only_its_url(open_node, readers, name):
    found = readers(name)(Catalog.of(open_node), "rows", open_node.topic.name)
    assert sorted(bytes(row["value"]) for row in found) == [b"coffee", b"tea"]


@pytest.fixture(scope="module")
def orders(module_servers):
    """Runs the tutorial's first commands against `chronik dev`, and returns the catalog."""
    start, commands = re.findall(r"(?ms)^```sh\n(.*?)^```$", TUTORIAL.read_text())[:2]
    (tools := module_servers.directory / "tools").mkdir()
    (tools / "chronik").symlink_to(install.chronik_binary())
    env = {"PATH": f"{tools}:{os.environ['PATH']}", "TMPDIR": module_servers.directory}
    dev = module_servers.program("dev", ["bash", "-c", f"exec {start.strip()} --port 0"], env=env)
    dev.wait_for_output("faults on request")
    bootstrap, url = (re.search(rf"{name}: (\S+)", dev.output())[1] for name in ("bootstrap servers", "catalog"))
    proc.run(["bash", "-ec", commands], env=env | {"CHRONIK_BOOTSTRAP_SERVER": bootstrap})
    Catalog(url).wait_current(bootstrap, "orders")
    return Catalog(url)


@pytest.mark.long
@pytest.mark.parametrize("name", READERS)
def test_the_guides_lines_of_json_add_up(orders, readers, name):
    assert readers(name)(orders, "sum", "orders", "price") == pytest.approx(20 + 19.99 + 2.5, rel=1e-15)


@pytest.mark.long
def test_a_table_on_azure_is_maintained_and_served(servers, readers, rng):
    store = stores.Azurite(servers)
    node = servers.broker(store.properties() | tiering.BROKER).with_registry().start()
    cases.upserts(topic := cases.Topic(node, None, rng, "stock", UPSERT | UNMAINTAINED))
    maintain(topic, readers("PyIceberg"), store.keys)
    schema = rows.schema_of(topic.catalog.metadata(topic.name))
    for name in ("PyIceberg", "DuckDB"):
        assert not rows.differences(readers(name)(topic.catalog, "rows", topic.name), topic.expected(), schema)


def s3(config, method, url, secret=None):
    """Sends a request with the keys in the `config` of a table's load, signed by SigV4. Returns status and body."""
    host, path = config["s3.endpoint"].removeprefix("http://"), url.removeprefix("s3:/")
    now = f"{datetime.datetime.now(datetime.UTC):%Y%m%dT%H%M%SZ}"
    headers = {"host": host, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
    scope, names = f"{now[:8]}/{config['s3.region']}/s3/aws4_request", ";".join(headers)
    request = "\n".join([method, path, "", *map(":".join, headers.items()), "", names, "UNSIGNED-PAYLOAD"])
    text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(request.encode()).hexdigest()])
    signature = functools.reduce(lambda key, part: hmac.digest(key, part.encode(), "sha256"), [*scope.split("/"), text],
                                 f"AWS4{secret or config['s3.secret-access-key']}".encode())
    connection = http.client.HTTPConnection(host, timeout=proc.DEADLINE)
    connection.request(method, path, headers=headers | {"authorization": (
        f"AWS4-HMAC-SHA256 Credential={config['s3.access-key-id']}/{scope}, SignedHeaders={names}, "
        f"Signature={signature.hex()}")})
    response = connection.getresponse()
    return response.status, response.read()


def test_a_login_reads_only_its_own_tables_and_writes_nothing(module_servers, node, readers):
    def is_refusal_audited(keys, file):
        assert s3(keys, "GET", file, secret="wrong")[0] == 403
        return "keys for the files of a table" in (module_servers.directory / "audit.log").read_text()

    mine, other = (cases.Topic(node, ADMIN, None, name, APPEND) for name in ("mine", "other"))
    for topic in (mine, other):
        topic.commit([b"tea"])
    client.create_user(node.bootstrap, "bob", "secret")
    bob, tables = Catalog.of(node, "bob:secret"), "namespaces/kafka/tables"
    proc.wait_until("bob can log in", lambda: bob.send("GET", tables) == (200, {"identifiers": []}))
    assert bob.send("GET", f"{tables}/{mine.name}")[0] == 404
    for stranger in (Catalog.of(node), Catalog.of(node, "bob:wrong")):
        assert stranger.send("GET", f"{tables}/{mine.name}")[0] == 401
    chronik("acl", "add", "bob", "describe", f"topic:{other.name}", "-b", node.bootstrap)
    chronik("acl", "add", "bob", "read,write", f"topic:{mine.name}", "-b", node.bootstrap)
    loaded, foreign = bob.load(mine.name), other.catalog.load(other.name)
    assert {one["name"] for one in bob.send("GET", tables)[1]["identifiers"]} == {mine.name, other.name}
    for name in ("PyIceberg", "DuckDB"):
        assert readers(name)(bob, "count", mine.name) == 1
        for catalog, topic in ((bob, other), (Catalog.of(node, "bob:wrong"), mine), (Catalog.of(node), mine)):
            with pytest.raises(ReaderFailed, match=r"40[13]|Unauthorized|Forbidden|invalid_client"):
                readers(name)(catalog, "rows", topic.name)

    keys, file, folder = loaded["config"], loaded["metadata-location"], loaded["metadata"]["location"]
    assert s3(keys, "GET", file)[0] == 200
    # The audit log leaves out refusals that follow each other closely.
    proc.wait_until("wrong keys are audited", lambda: is_refusal_audited(keys, file))
    assert s3(foreign["config"], "GET", file)[0] == 403
    assert s3(foreign["config"], "GET", foreign["metadata-location"], secret=keys["s3.secret-access-key"])[0] == 403
    [secret] = (module_servers.directory / "bucket" / folder.split("/", 3)[3] / "keys").iterdir()
    beside = foreign["metadata-location"].split("/", 4)[4]
    for url in (foreign["metadata-location"], "s3://sthree-chronik/", f"{folder}/", f"{folder}/keys/{secret.name}",
                f"{folder}/data/../keys/{secret.name}", f"{folder}/data/%2e%2e%2fkeys%2f{secret.name}",
                f"{folder}/data/../../../{beside}"):
        assert s3(keys, "GET", url)[0] == 403, url
    for method in ("PUT", "POST", "DELETE"):
        assert s3(keys, method, file)[0] == 403
    for method, path in (("POST", tables), ("POST", f"{tables}/{mine.name}"), ("DELETE", f"{tables}/{mine.name}")):
        assert mine.catalog.send(method, path, {})[0] == 403
    assert s3(keys, "GET", file)[0] == 200

    chronik("acl", "add", "bob", "read", f"topic:{mine.name}", "--deny", "-b", node.bootstrap)
    proc.wait_until("the keys are refused", lambda: s3(keys, "GET", file)[0] == 403)


def test_a_table_shows_no_schema_that_its_readers_may_not_read(node, readers):
    topic, subject = cases.Topic(node, ADMIN, None, "prying", APPEND), client.unique("payroll")
    schema_id = topic.registry.register(f"{subject}-value", json.dumps(cases.record("Pay", salary="int")))
    topic.commit([framed(schema_id, b"\2")])
    assert "salary" not in json.dumps(topic.catalog.metadata(topic.name))
    [row] = readers("PyIceberg")(topic.catalog, "rows", topic.name)
    assert row["_kafka_error"] and "salary" not in row["_kafka_error"]


def test_files_count_against_the_fetch_quota(node, readers, rng):
    topic = cases.Topic(node, ADMIN, None, "large", APPEND)
    topic.commit([rng.randbytes(125_000)])
    [file] = [url for url in readers("PyIceberg")(topic.catalog, "files", topic.name) if url.endswith(".parquet")]
    client.create_user(node.bootstrap, "carol", "secret")
    chronik("quota", "set", "--user", "carol", "consumer_byte_rate=10000", "-b", node.bootstrap)
    chronik("acl", "add", "carol", "read", f"topic:{topic.name}", "-b", node.bootstrap)
    keys, began = Catalog.of(node, "carol:secret").load(topic.name)["config"], time.monotonic()
    assert [s3(keys, method, file)[0] for method in ("GET", "HEAD")] == [200, 200]
    assert time.monotonic() - began > 1
