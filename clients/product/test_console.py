"""The console in Debian's Chromium, driven by Playwright with mouse and keyboard.

`CHRONIK_PICTURES=docs/operate/pictures clients/run console` also takes the screenshots of docs/operate/console.md.
"""

import json
import os
import re
import statistics
import sys
import time
import urllib.parse
import urllib.request

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import NewTopic

from faults.connect_worker import lines_connector, put_connector, start_worker
from harness import client, debezium, install, load, proc, registry
from harness.brokers import REPLICATED
from harness.options import options, sized
from harness.tools import chronik
from kubernetes.control_plane import certificate

pytestmark = pytest.mark.chronik_only
FLAGS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"]
SHIPMENT = {"type": "record", "name": "Shipment", "namespace": "shop", "fields": [
    {"name": "order", "type": "long"}, {"name": "carrier", "type": "string"}, {"name": "parcels", "type": "int"}]}
SENSOR = 'syntax = "proto3"; message Reading { string sensor = 1; int32 celsius = 2; }'


@pytest.fixture(scope="module")
def browser():
    sys.path.append(str(install.browser()))
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        launched = playwright.chromium.launch(executable_path=install.chromium(), args=FLAGS)
        yield launched
        launched.close()


def fill(bootstrap):
    """Creates three topics, 2,000 records, and a group that has read 600 of them."""
    admin, consumer = client.admin_client(bootstrap), client.consumer(bootstrap, **{"group.id": "billing"})
    client.results(admin.create_topics([NewTopic(*topic)
                                        for topic in (("orders", 6), ("payments", 3), ("clicks", 12))]))
    client.produce(bootstrap, "orders", ({
        "key": f"customer-{n % 40}", "headers": {"trace": f"{n:08x}"},
        "value": json.dumps({"order": 1000 + n, "customer": f"customer-{n % 40}", "total": f"{n * 7 % 300}.90",
                             "lines": [{"article": f"A-{n % 17}", "count": 1 + n % 3}]})} for n in range(2000)))
    offsets = [TopicPartition("orders", index, 100) for index in range(6)]
    proc.eventually(lambda: consumer.commit(offsets=offsets, asynchronous=False), retry_on=KafkaException)
    consumer.close()


@pytest.fixture(scope="module")
def broker(module_servers):
    made = module_servers.broker({"transaction.state.log.num.partitions": 1}).with_console().with_registry().start()
    fill(made.bootstrap)
    return made


def new_page(browser, broker):
    page = browser.new_page(base_url=broker.console, viewport={"width": 1280, "height": 800})
    page.set_default_timeout(proc.DEADLINE * 1000)
    return page


@pytest.fixture
def page(browser, broker):
    """A page that must not log an error or a warning, violate its security policy, or load from another origin."""
    made, problems = new_page(browser, broker), []
    # Chromium also logs the status of a form that is shown again with its mistake.
    made.on("console", lambda message: message.type in ("error", "warning")
            and not re.search(r"/records/write|/schemas/new|where=", message.location["url"])
            and problems.append(message.text))
    made.on("pageerror", lambda error: problems.append(str(error)))
    made.on("request", lambda sent: sent.url.startswith((broker.console, "data:")) or problems.append(sent.url))
    yield made
    made.close()
    assert problems == []


def screenshot(page, name):
    if folder := os.environ.get("CHRONIK_PICTURES"):
        page.screenshot(path=install.ROOT / folder / f"{name}.png")


def reload_until(page, path, selector, text):
    proc.wait_until(f"{path} shows {text!r}", every=0.5, condition=lambda: page.goto(path) and any(
        text in found.replace("\u202f", "") for found in page.locator(selector).all_inner_texts()))


def test_cluster_page_draws_its_chart(page):
    page.goto("/")
    page.locator(".chart canvas").wait_for()
    assert "Cluster" in page.locator("h1").inner_text()
    proc.wait_until("the node has rates", lambda: page.request.get("/rates").json()["written"])
    page.reload()
    page.locator(".chart canvas").wait_for()


def test_find_and_open_a_topic_by_keyboard(page):
    page.goto("/topics")
    page.keyboard.press("/")
    # Typed letter by letter, each letter could replace the list later, while one of its links has the focus.
    page.keyboard.insert_text("ord")
    page.locator("text=1 topic").wait_for()
    screenshot(page, "topics")
    assert column(page, 4) == ["2000"]
    assert page.evaluate("() => document.activeElement.id") == "search"
    requests = []
    page.on("request", lambda sent: requests.append(sent.url))
    for _ in range(10):
        page.keyboard.press("Tab")
        if page.evaluate("() => document.activeElement.textContent") == "orders":
            break
    assert requests == [], "leaving the search field replaces the list, and with it the link that has the focus"
    page.keyboard.press("Enter")
    page.wait_for_url("**/records?topic=orders")
    assert page.locator(".headings span").all_inner_texts() == ["Partition:offset", "Timestamp", "Key", "Value"]
    page.click(".tabs >> text=Consumers")
    page.locator("section:has(h2:text('Consumer groups')) a", has_text="billing").wait_for()
    page.click(".tabs >> text=Producers")
    page.wait_for_url("**/topic/producers?topic=orders")
    assert page.locator("section:has(h2:text('Producers')) tbody tr").count() == 1


def test_checkbox_of_the_search_form_refreshes_the_list(page):
    page.goto("/topics")
    assert page.locator("text=__consumer_offsets").count() == 0
    page.check("text=Show internal topics")
    page.locator("text=__consumer_offsets").wait_for()


def test_read_open_and_search_records(page):
    page.goto("/records?topic=orders")
    assert page.locator(".records li").count() == 50
    page.locator(".records summary").first.click()
    assert '  "order": ' in page.locator(".records details[open] pre.json").inner_text()
    screenshot(page, "records")
    page.fill("input[name=key]", "customer-7")
    page.keyboard.press("Enter")
    page.locator("text=50 found among").wait_for()


def finish_search(page):
    """Waits for the last step of a search, and returns the places of its records."""
    page.locator(".records").wait_for(state="attached")
    page.locator(".searcher").wait_for(state="detached", timeout=sized(1, 10) * proc.DEADLINE * 1000)
    return page.locator(".records .place").all_inner_texts()


@pytest.mark.parametrize("start", ["newest", "oldest"])
def test_pages_of_a_search_have_each_match_once(broker, page, start):
    where = "value.lines.exists(line, line.article == 'A-3')"
    page.goto(f"/records?topic=orders&from={start}&window=7&where={where}")
    places = finish_search(page)
    while page.locator("#more a").count():
        page.goto(page.locator("#more a").get_attribute("href"))
        places += finish_search(page)
    printed = chronik("consume", "orders", "--where", where, "--format", r"%p:%o\n", "-b", broker.bootstrap).split()
    assert (len(places), sorted(places)) == (118, sorted(printed))


def test_mistakes_in_an_expression_are_explained(broker, page):
    page.goto("/records?topic=orders&where=order > 1")
    assert "value.order" in page.locator("[role=alert]").inner_text()
    assert page.input_value("input[name=where]") == "order > 1"
    page.goto("/records?topic=orders&where=value.ordr > 1")
    page.locator("#progress", has_text="there is no field ordr").wait_for()
    assert "there is no field ordr" in chronik("consume", "orders", "--where", "value.ordr > 1", "-b", broker.bootstrap)


def test_new_record_appears_without_a_reload(broker, page):
    page.goto("/records?topic=payments&live=1")
    client.produce(broker.bootstrap, "payments", [{"value": b"just now"}])
    page.locator(".records .value", has_text="just now").wait_for()


def test_reset_offsets_after_a_preview(page):
    page.goto("/group?id=billing")
    assert "lag" in page.locator(".facts").inner_text().lower()
    page.click("text=Reset offsets…")
    page.select_option("select[name=to]", "earliest")
    page.click("button:has-text('Preview')")
    page.locator("main", has_text="About 600 records will be read again").wait_for()
    page.click("button:has-text('Reset offsets')")
    page.wait_for_url("**/group?id=billing")


def column(page, index):
    cells = page.locator(f"main tbody tr > :nth-child({index})").all_inner_texts()
    return [cell.replace("\u202f", "") for cell in cells]


def commit(admin, offsets):
    """Commits offsets, by group, for the first partition of `clicks`."""
    groups = [ConsumerGroupTopicPartitions(group, [TopicPartition("clicks", 0, at)]) for group, at in offsets.items()]
    for futures in [admin.alter_consumer_group_offsets([group]) for group in groups]:
        client.results(futures)


def photograph_traffic(broker, page, offsets):
    """Writes to `clicks` for a minute while its groups fall behind or catch up, so that the pictures have trends."""
    admin, producer = client.admin_client(broker.bootstrap), Producer({"bootstrap.servers": broker.bootstrap,
                                                                       "enable.idempotence": True})
    for step in range(14):
        for _ in range(400):
            producer.produce("clicks", b"click", partition=0)
        producer.flush()
        offsets = {group: min(at + (at * 7 + step * step * 31) % 300 + (20 if group == "search-indexer" else 330),
                              5400 + 400 * step - at % 90) for group, at in offsets.items()}
        commit(admin, offsets)
        for name, path in (("lag", "/groups"), ("topic", "/topic/consumers?topic=clicks"),
                           ("group", "/group?id=search-indexer")):
            page.goto(path)
            screenshot(page, name)
        time.sleep(3)


def test_find_the_group_that_lags_most_among_120(broker, page):
    client.produce(broker.bootstrap, "clicks", [{"value": b"click", "partition": 0}] * 5000)
    teams = ("ads", "audit", "crm", "export", "fraud", "mail", "metrics", "ranking", "reports", "stock", "tax", "web")
    offsets = {f"{teams[n % 12]}-{n // 12}": 5000 - n * n * 37 % 1300 for n in range(119)} | {"search-indexer": 679}
    admin = client.admin_client(broker.bootstrap)
    commit(admin, offsets)
    page.goto("/")
    page.click("nav >> text=Groups")
    page.wait_for_url("**/groups")
    assert (column(page, 1)[0], column(page, 2)[0]) == ("search-indexer", "4321")
    page.click("th >> text=Group")
    page.wait_for_url("**/groups?sort=group")
    assert column(page, 1)[:2] == ["ads-0", "ads-1"]
    page.fill("#search", "web")
    page.locator("text=9 groups").wait_for()
    page.click("text=Lag by topic")
    page.wait_for_url("**/groups?by=topic")
    assert [column(page, index)[0] for index in (1, 2, 3)] == ["clicks", "search-indexer", "4321"]
    commit(admin, {"search-indexer": 1000})
    reload_until(page, "/group?id=search-indexer", ".facts", "4000")
    assert page.locator(".history svg").get_attribute("aria-label").replace("\u202f", "") == "from 4321 to 4000"
    if os.environ.get("CHRONIK_PICTURES"):
        photograph_traffic(broker, page, offsets | {"search-indexer": 1000})


def test_read_and_write_avro_and_see_what_was_aborted(broker, page):
    client.administer(broker.bootstrap, lambda admin: admin.create_topics([NewTopic("shipments", 1)]))
    schemas = registry.Registry(broker.registry)
    first = schemas.register("shipments-value", json.dumps(SHIPMENT))
    express = {"name": "express", "type": "boolean", "default": False}
    second = schemas.register("shipments-value", json.dumps(SHIPMENT | {"fields": [*SHIPMENT["fields"], express]}))
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "shipping", "log_level": 0})
    producer.init_transactions(proc.DEADLINE)
    for orders, end in (((1001, 1002, 1003), producer.commit_transaction), ((1004,), producer.abort_transaction),
                        ((1005,), producer.commit_transaction), ((1006,), producer.flush)):
        producer.begin_transaction()
        for order in orders:
            payload = registry.long(order) + registry.long(3) + b"DHL" + registry.long(1 + order % 3)
            producer.produce("shipments", registry.framed(first, payload), order.to_bytes(8, "big"))
        assert producer.flush(proc.DEADLINE) == 0
        end(proc.DEADLINE)

    page.goto("/records?topic=shipments")
    assert page.locator(".records .marks").all_inner_texts() == ["open transaction", "", "aborted", "", "", ""]
    aborted = page.locator(".records li.aborted")
    aborted.locator("summary").click()
    assert json.loads(aborted.locator("pre.json").inner_text()) == {"order": 1004, "carrier": "DHL", "parcels": 3}
    assert "a 64-bit integer, which is a guess" in aborted.inner_text()
    screenshot(page, "decoded")
    aborted.locator("text=shipments-value, version 1").click()
    page.locator("pre.schema", has_text="carrier").wait_for()
    page.goto("/schemas")
    page.click("text=shipments-value")
    page.click("text=Compare with version 1")
    page.locator("pre ins", has_text="express").wait_for()
    screenshot(page, "schema")
    reload_until(page, "/transactions", "tbody tr", "shipments-0")
    producer.commit_transaction(proc.DEADLINE)

    page.goto("/records/write?topic=shipments")
    page.fill("textarea[name=value]", '{"order": 7, "carrier": 5, "parcels": 1, "express": true}')
    page.click("button:has-text('Write record')")
    assert "carrier" in page.locator("[role=alert]").inner_text()
    page.fill("textarea[name=value]", page.input_value("textarea[name=value]").replace("5", '"UPS"'))
    page.click("button:has-text('Write record')")
    page.click("text=Show the record")
    page.locator("pre.json", has_text="UPS").wait_for()
    *_, written = client.read_committed(broker.bootstrap, "shipments")
    assert (written.key(), written.value()) == (None, registry.framed(second, b"\x0e\x06UPS\x02\x01"))


def test_register_a_schema_from_its_topic(broker, page, tmp_path):
    def submit(button, *fields):
        page.fill("textarea[name=schema]", json.dumps(SHIPMENT | {"fields": [*SHIPMENT["fields"], *fields]}))
        page.click(f"button:has-text('{button}')")

    client.administer(broker.bootstrap, lambda admin: admin.create_topics([NewTopic("returns", 1)]))
    price = {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}
    reason = {"name": "reason", "type": "string"}
    reload_until(page, "/topic?name=returns", ".title", "Add a schema")
    page.click("text=Add a schema…")
    submit("Register", price)
    page.wait_for_url("**/schema?subject=returns-value&version=1")
    page.click("text=Topic returns")
    page.click("text=Value schema")
    page.click("text=New version…")
    submit("Compare", price, reason)
    page.locator("pre ins", has_text="reason").wait_for()
    assert "would be refused" in page.locator("[role=status]").inner_text()
    (tmp_path / "new.avsc").write_text(page.input_value("textarea[name=schema]"))
    page.click("button:has-text('Register')")
    headline, problem, remedy = page.locator("[role=alert]").inner_text().splitlines()
    assert (headline.endswith("(BACKWARD):"), "Shipment.reason" in problem, remedy.split()[0]) == (
        True, True, "remedy:")
    refusal = chronik("schema", "register", "returns-value", tmp_path / "new.avsc", "--registry", broker.registry,
                      expect=1)
    assert refusal.splitlines() == [f"error: {headline}", problem, remedy]

    submit("Register", price | {"type": price["type"] | {"precision": 5}})
    page.locator("[role=status]", has_text="the precision shrinks from 9 to 5 digits").wait_for()
    page.click("button:has-text('Register')")
    page.click("text=Compare with version 1")
    page.locator("text=backward: version 2 reads all records of version 1").wait_for()
    page.click("text=Delete…")
    page.click("button:has-text('Delete version 2')")
    page.locator(".title", has_text="soft-deleted").wait_for()
    assert json.load(urllib.request.urlopen(f"{broker.registry}/subjects/returns-value/versions")) == [1]


def test_read_and_write_protobuf_and_empty_the_topic(broker, page):
    client.administer(broker.bootstrap, lambda admin: admin.create_topics([NewTopic("sensors", 1)]))
    value = registry.framed(registry.Registry(broker.registry).register("sensors-value", SENSOR, "PROTOBUF"),
                            b"\0\x0a\x04roof\x10\x15")
    client.produce(broker.bootstrap, "sensors", [{"value": value}])
    page.goto("/record?topic=sensors&partition=0&offset=0")
    decoded = page.locator("pre.json").inner_text()
    assert json.loads(decoded) == {"sensor": "roof", "celsius": 21}
    page.goto("/records/write?topic=sensors")
    page.fill("textarea[name=value]", decoded)
    page.click("button:has-text('Write record')")
    page.locator("text=written to partition 0 at offset 1").wait_for()
    assert [message.value() for message in client.read_messages(broker.bootstrap, "sensors")] == [value, value]
    page.goto("/topic?name=sensors")
    page.click("text=Empty…")
    page.fill("input[name=sure]", "sensors")
    page.click("button:has-text('Delete all records')")
    page.locator("text=No records").wait_for()


def test_queue_shows_its_records_and_puts_its_dead_letters_back(broker, page):
    client.administer(broker.bootstrap, lambda admin: admin.create_topics([NewTopic("jobs", 1)]))
    client.produce(broker.bootstrap, "jobs", [{"value": f"job {n}"} for n in range(10)])
    for line in ("topic create dlq.work --config errors.deadletterqueue.group.enable=true",
                 "group alter packers --set errors.deadletterqueue.topic.name=dlq.work",
                 "group reset packers --share --topic jobs --to-earliest --execute",
                 "consume jobs --share packers --reject -n 3"):
        chronik(*line.split(), "--bootstrap-server", broker.bootstrap)
    reload_until(page, "/group?id=packers", ".facts", "Dead\n3")
    screenshot(page, "queue")
    page.click("text=Read the dead letters")
    page.locator(".records li").nth(2).wait_for()
    page.go_back()
    page.click("text=Put them back…")
    page.locator("text=3 dead letters would be written to jobs again").wait_for()
    page.click("button:has-text('Put back')")
    page.locator("text=3 dead letters put back").wait_for()
    page.locator("text=There are none to put back").wait_for()
    values = [message.value() for message in client.read_messages(broker.bootstrap, "jobs")]
    assert values[10:] == values[:3]


def test_cancel_and_deliver_records_that_wait(broker, page):
    def run(line, **process):
        return chronik(*line.split(), "--bootstrap-server", broker.bootstrap, **process)

    run("topic create mails")
    run("topic create mails.later --config chronik.schedule.target=mails")
    run("group alter senders --topic mails --set chronik.share.order=key --set chronik.share.retry.backoff.ms=1h")
    reload_until(page, "/topic?name=mails", ".title", "target of mails.later")
    page.goto("/records/write?topic=mails.later")
    tomorrow = time.strftime("%Y-%m-%dT%H:%M", time.gmtime(time.time() + 86400))
    for fields in ({"key": "alice", "value": "unwanted", "deliver-at": tomorrow},
                   {"key": "bob", "value": "urgent", "delay": "7d"}):
        for name, text in fields.items():
            page.fill(f"[name={name}]", text)
        with page.expect_navigation():
            page.click("button:has-text('Write record')")
    reload_until(page, "/schedule?name=mails.later", ".facts", "Pending\n2")
    assert tomorrow in page.locator("tr:has-text('unwanted')").inner_text()
    page.click("nav >> text=Schedules")
    page.click("main >> text=mails.later")
    page.click("tr:has-text('unwanted') >> text=Cancel…")
    page.click("button:has-text('Cancel the record')")
    page.click("tr:has-text('urgent') >> text=Deliver now…")
    page.click("button:has-text('Deliver now')")
    reload_until(page, "/schedule?name=mails.later", ".facts", "Pending\n0")

    assert run("consume mails --share senders --release -n 1") == "urgent\n"
    reload_until(page, "/group?id=senders", "main", "1 key failing")
    overview = page.request.get("/").text()
    assert "group senders" in overview and "healthy" not in overview
    page.click("tr:has-text('bob') >> text=Cancel…")
    page.click("button:has-text('Cancel the record')")
    reload_until(page, "/group?id=senders", ".facts", "Lag\n0")


def test_create_and_delete_a_topic_and_see_it_in_the_history(page):
    page.goto("/topics/new")
    page.fill("input[name=name]", "short-lived")
    page.click("button:has-text('Create')")
    page.wait_for_url("**/records?topic=short-lived")
    page.click("text=Delete…")
    page.fill("input[name=sure]", "short-lived")
    page.click("button:has-text('Delete topic')")
    page.wait_for_url("**/topics")
    assert page.locator("#found >> text=short-lived").count() == 0
    reload_until(page, "/history", "main", "topic short-lived was deleted")
    reload_until(page, "/history/why?topic=orders&partition=0", "main", "has been the leader since")


def test_other_pages_load_without_problems(page):
    for path in ("/users", "/rules", "/quotas", "/broker", "/zones", "/topic/set?name=orders&key=retention.ms"):
        page.goto(path)


def test_dark_mode_and_small_screen(page):
    page.emulate_media(color_scheme="dark")
    page.goto("/")
    assert page.evaluate("() => getComputedStyle(document.body).backgroundColor") == "rgb(17, 22, 29)"
    page.locator(".chart canvas").wait_for()
    screenshot(page, "dark")
    page.set_viewport_size({"width": 380, "height": 700})
    for path in ("/", "/topics", "/records?topic=orders", "/groups", "/records/write?topic=orders"):
        page.goto(path)
        assert page.evaluate("() => document.documentElement.scrollWidth") <= 380, path
    assert not page.locator("nav >> text=Tables").is_visible()
    page.click("button:has-text('Menu')")
    page.click("nav >> text=Tables")
    page.wait_for_url("**/tables")


def test_one_node_shows_the_cluster_and_the_failure_of_another(servers, browser):
    cluster = servers.cluster(REPLICATED | {"min.insync.replicas": 1})
    page = new_page(browser, cluster.nodes[1].with_console())
    servers.defer(page.close)
    fill(cluster.start().bootstrap)
    reload_until(page, "/", "body", "healthy")
    assert page.locator("tbody tr").count() == 3
    page.locator(".chart canvas").wait_for()
    screenshot(page, "cluster")
    reload_until(page, "/topic?name=orders", ".facts", "2000")
    reload_until(page, "/group?id=billing", ".facts", "1400")

    def written(broker=""):
        return sum(page.request.get(f"/rates?broker={broker}").json()["written"])

    proc.wait_until("the chart adds up all brokers", lambda: written() > written(1) + written(2) and written(3))

    cluster.nodes[3].kill()
    page.goto("/")
    page.locator("text=Broker 3 is fenced").wait_for()
    page.locator(".trouble:has(h2:text('Broker 3 is fenced')) li", has_text="under-replicated").wait_for()
    assert page.locator(".trouble h2").first.inner_text() == "Broker 3 is fenced"
    screenshot(page, "trouble")
    for path in ("/topics", "/topic/partitions?topic=orders", "/records?topic=orders", "/groups", "/group?id=billing",
                 "/broker?id=2", "/broker?id=3", "/balance", "/transactions", "/schemas"):
        assert page.goto(path).status == 200, path
    reload_until(page, "/history", "main", "broker 3 was fenced")
    screenshot(page, "history")


@pytest.mark.long
def test_console_doctor_and_rebalance_show_a_skewed_load(servers, browser):
    def advice():
        return [line for line in chronik("doctor", "-b", bootstrap).splitlines() if "balance" in line]

    settings = {"chronik.balance.window.ms": 10_000, "chronik.balance.min.bytes.per.second": 10_000,
                "chronik.change.feed.enable": "false"}
    cluster = servers.cluster(settings, controllers=(1,), brokers=(1, 2, 3, 4))
    for id_, node in cluster.nodes.items():
        node.properties["broker.rack"] = "ba"[id_ % 2]
    page = new_page(browser, cluster.nodes[1].with_console())
    servers.defer(page.close)
    bootstrap = cluster.start().bootstrap
    lists = [[1, 2], [1, 2], [2, 1], [2, 1], [3, 4], [3, 4], [4, 3], [4, 3]]
    admin = client.admin_client(bootstrap)
    client.results(admin.create_topics([NewTopic("orders", 8, replica_assignment=lists)]))
    keys = load.partitions("orders", 8)
    writer = load.Writer(servers, bootstrap, keys + keys[:4] * 4, rate=96, size=20_000)
    reload_until(page, "/balance", ".title", "load measured over 10")
    reload_until(page, "/balance", "main", "brokers: writes from")
    now, planned = (bar.bounding_box()["width"] for bar in page.locator("svg.bars").first.locator("rect").all())
    assert 0.5 < planned / now < 0.7
    screenshot(page, "balance")
    print(*advice(), chronik("cluster", "rebalance", "-b", bootstrap), sep="\n")
    assert re.match("ok .* brokers: writes from", advice()[0])
    # These two have the same partitions.
    assert re.search("broker [12] writes", chronik("cluster", "rebalance", "--execute", "-b", bootstrap))
    proc.wait_until("nothing is left to gain", lambda: "no replica move would improve the balance" in advice()[0])
    chronik("config", "set", "chronik.balance=auto", "-b", bootstrap)
    writer.stop()
    cluster.nodes[4].stop()
    reload_until(page, "/balance", "main", "broker 4 is down, and may return")


def broker_with_connect(servers):
    """Starts a node, and a worker that the console reaches over TLS with a certificate of its own."""
    folder, [port] = servers.directory, proc.free_ports(1)
    certificate(folder, "ca", "/CN=authority", ca=None)
    certificate(folder, "own", "/CN=connect", "DNS:localhost")
    proc.run("openssl pkcs12 -export -in own.crt -inkey own.key -out own.p12 -passout pass:secret".split(), cwd=folder)
    proc.run("keytool -importcert -noprompt -file ca.crt -keystore trust.p12 -storepass secret".split(), cwd=folder)
    stores = {"ssl.keystore.location": folder / "own.p12", "ssl.keystore.password": "secret",
              "ssl.truststore.location": folder / "trust.p12", "ssl.truststore.password": "secret"}
    url = f"https://localhost:{port}"
    own = {f"chronik.console.connect.{key}": value for key, value in (stores | {"url": url}).items()}
    broker = servers.broker(own).with_console().start()
    return broker, start_worker(servers, broker, lines_connector(servers), more_listeners=[url], settings={
        **{f"listeners.https.{key}": value for key, value in (stores | {"ssl.client.auth": "required"}).items()},
        **{f"{name}.storage.replication.factor": 1 for name in ("config", "offset", "status")},
        "exactly.once.source.support": "disabled", "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider"})


@pytest.mark.long
def test_find_and_restart_a_failed_task_of_kafka_connect(servers, browser):
    def press(button, state):
        page.goto(address)
        page.click(button)
        page.locator("[role=status]").wait_for()
        proc.wait_until(f"the tasks are {state}", lambda: page.reload() and column(page, 2) == [state] * 2, every=0.5)

    broker, worker = broker_with_connect(servers)
    # The name of the missing file stands for a secret: the task's exception quotes it.
    present, missing, vault = (servers.directory / name for name in ("present", "hunter2", "vault"))
    present.touch()
    vault.write_text(f"path={missing}\n")
    topic = client.create_topic(broker.bootstrap, "lines")
    connectors = {"clicks": present, "orders #2": f"{present},{missing}", "payments": f"${{file:{vault}:path}}"}
    for name, files in connectors.items():
        put_connector(worker, urllib.parse.quote(name),
                      {"connector.class": "Lines", "tasks.max": "2", "topic": topic, "files": str(files)})
    page = new_page(browser, broker)
    servers.defer(page.close)
    page.goto("/")
    page.click("nav >> text=Connect")
    page.locator("tr:has-text('payments')", has_text="FileNotFoundException: [hidden]").wait_for()
    page.locator("tr:has-text('orders')", has_text="1 task failed").wait_for()
    assert column(page, 1) == ["orders #2", "payments", "clicks"]
    assert b"hunter2" in urllib.request.urlopen(f"{worker.url}/connectors/payments/status").read()
    assert "hunter2" not in page.content() + page.request.get("/connector?name=payments").text()
    page.click("text=orders #2")
    page.locator(".cause", has_text="FileNotFoundException: [files] (No such file or directory)").wait_for()
    assert "hunter2" not in page.content()
    screenshot(page, "connector")

    address = page.url
    missing.write_text("at last\n")
    press("tr:has-text('failed') >> button", "running")
    proc.wait_until("the task copies its file", lambda: client.read_messages(broker.bootstrap, topic))
    for label, state in (("Pause", "paused"), ("Resume", "running"), ("Restart all", "running")):
        press(f"button:has-text('{label}')", state)
    page.goto("/connector?name=payments")
    page.click("text=Restart failed")
    page.locator(".title", has_text="running").wait_for()
    worker.kill()
    assert page.goto("/connectors").status == 502


def test_log_in_and_out(servers, browser):
    broker = servers.broker({
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.login.plain.sasl.jaas.config": 'x.PlainLoginModule required user_alice="hers";',
    }, listeners={"LOGIN": "SASL_PLAINTEXT"})
    page = new_page(browser, broker.with_console().start())
    servers.defer(page.close)
    page.goto("/topics")
    page.fill("input[name=user]", "alice")
    page.fill("input[name=password]", "wrong")
    page.keyboard.press("Enter")
    page.locator("text=Unknown user or wrong password").wait_for()
    page.fill("input[name=password]", "hers")
    page.keyboard.press("Enter")
    page.wait_for_url("**/topics")
    page.click("text=log out")
    page.locator("h1:has-text('Log in')").wait_for()


def openid_broker(servers, token_seconds=3600):
    """Starts a provider, and a node whose console logs in there. Only alice has rights."""
    port, = proc.free_ports(1)
    issuer, prefix = f"http://127.0.0.1:{port}", "listener.name.login.oauthbearer.sasl"
    broker = servers.broker({
        "sasl.enabled.mechanisms": "OAUTHBEARER", f"{prefix}.jaas.config": "x.OAuthBearerLoginModule required;",
        f"{prefix}.oauthbearer.jwks.endpoint.url": f"{issuer}/jwks", f"{prefix}.oauthbearer.expected.issuer": issuer,
        f"{prefix}.oauthbearer.expected.audience": "kafka", "chronik.console.oidc.scope": "openid kafka",
        "chronik.console.oidc.client.id": "console", "chronik.console.oidc.client.secret": "a secret: +/",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:alice", "chronik.registry.security.listener": "PLAINTEXT",
    }, listeners={"LOGIN": "SASL_PLAINTEXT"}).with_console().with_registry()
    command = install.openid_provider(port, f"{broker.console}/login/callback", token_seconds)
    provider = servers.program("provider", command)
    provider.wait_for_output("listening")
    return provider, broker.start()


def log_in_at_provider(servers, browser, broker, user, path):
    """Returns a page that has logged in on its way to `path`. The provider is another site than the console."""
    page = new_page(browser, broker)
    servers.defer(page.close)
    # The provider's pages ask for a font.
    page.route("https://**/*", lambda route: route.abort())
    page.goto(path)
    page.click("text=Log in with OpenID Connect")
    page.fill("input[name=login]", user)
    page.fill("input[name=password]", "any")
    page.click("button:has-text('Sign-in')")
    page.click("button:has-text('Continue')")
    page.wait_for_url(broker.console + path)
    return page


def order_events(schema_ids, count):
    """Customer 4711 has orders of 12.34, of 100.00 and, after an update, of 123.45. They are among the oldest."""
    own = {1001: (None, debezium.row(1001, 4711, 1234)), 1002: (None, debezium.row(1002, 4711, 10000)),
           1003: (debezium.row(1003, 4711, 9990, 20825), debezium.row(1003, 4711, 12345, 20825))}
    for order in range(1000, 1000 + count):
        other = debezium.row(order, order % 4000, order * 37 % 30000)
        yield debezium.event(schema_ids, order, *own.get(order, (other, None) if order % 50 == 0 else (None, other)))


def test_log_in_by_openid_and_find_one_order_among_debezium_records(servers, browser):
    """The records come from a generator, not from Debezium itself."""
    _, broker = openid_broker(servers)
    count, schemas = sized(2000, 1_000_000), registry.Registry(broker.registry)
    client.administer(broker.bootstrap, lambda admin: admin.create_topics([NewTopic("orders", 3)]))
    schema_ids = schemas.register("orders-key", debezium.KEY), schemas.register("orders-value", debezium.ENVELOPE)
    client.produce(broker.bootstrap, "orders", order_events(schema_ids, count))

    page = log_in_at_provider(servers, browser, broker, "alice", "/records?topic=orders")
    where, began = "value.after.customer_id == 4711 && value.after.total > 100.00", time.monotonic()
    page.fill("input[name=where]", where)
    page.keyboard.press("Enter")
    page.locator("#progress").wait_for()
    if options.long:
        first = page.locator("progress").get_attribute("value")
        page.locator(f"progress:not([value='{first}'])").wait_for()
    assert len(finish_search(page)) == 1
    print(f"{count} records searched in {time.monotonic() - began:.1f} s")
    assert f"1 found among {count} records" in page.locator("#progress").inner_text().replace("\u202f", "")
    assert "total: 99.90 → 123.45" in page.locator(".records .value").inner_text()
    page.click(".records summary")
    assert page.locator(".change ins").all_inner_texts() == ["123.45"]
    assert page.locator(".change tr:has-text('ordered_on') td").last.inner_text() == '"2027-01-07"'
    screenshot(page, "search")
    if options.long:
        page.reload()
        page.click("#stop")
        assert finish_search(page) == [] and page.locator("text=Search on").is_visible()

    for query in ('key={"id":1001}', 'key={ "id": 1001 }', 'text="total": 12.34,'):
        page.goto(f"/records?topic=orders&from=oldest&{query}")
        assert page.locator(".records .key").first.inner_text().endswith('{"id":1001}'), query
    page.goto('/records?topic=orders&from=oldest&value-as=avro-json&text={"int":20825}')
    assert page.locator(".records .key").first.inner_text().endswith('{"id":1003}')
    consume = ["consume", "orders", "-n", "1", "-b", broker.bootstrap]
    assert '"total":123.45,"ordered_on":"2027-01-07"' in chronik(*consume, "--where", where)
    assert '"ordered_on":{"int":20825}' in chronik(*consume, "--where", "key.id == 1003", "--avro-json")

    stranger = log_in_at_provider(servers, browser, broker, "mallory", "/topics")
    assert [stranger.goto(path).status for path in ("/records?topic=orders", "/schema?subject=orders-value")] == [
        403, 403]
    stranger.click("text=mallory · log out")
    stranger.locator("h1:has-text('Log in')").wait_for()
    assert stranger.request.get("/login/oidc", max_redirects=0).status == 303
    assert "not begun in this browser" in stranger.request.get("/login/callback?code=stolen&state=other").text()


@pytest.mark.long
def test_openid_session_outlasts_its_first_token(servers, browser):
    provider, broker = openid_broker(servers, token_seconds=8)
    page = log_in_at_provider(servers, browser, broker, "alice", "/topics")
    # Three refreshes take longer than a token lasts. Each refresh token is valid once.
    provider.wait_until("the token is refreshed three times", every=0.5, condition=lambda: (
        page.goto("/topics").ok and provider.output().count("granted refresh_token") >= 3))
    assert page.goto("/topics").ok


def load_seconds(url):
    began = time.monotonic()
    urllib.request.urlopen(url, timeout=60).read()
    return time.monotonic() - began


@pytest.mark.long
def test_console_adds_at_most_2_mib_to_an_idle_node(servers):
    def wait_until_small(field):
        # The allocator returns a page's memory only after some seconds.
        proc.wait_until(f"at most 2 MiB more {field}", timeout=20, condition=lambda: (
            proc.memory_kib(broker.pid, field) - proc.memory_kib(without.pid, field) <= 2048))

    without, broker = servers.broker().start(), servers.broker().with_console().start()
    wait_until_small("VmRSS")
    for path in ("/", "/topics", "/groups"):
        load_seconds(broker.console + path)
    # The pages have also mapped about 7 MiB of the program's code, which the system can take back at any time.
    wait_until_small("RssAnon")


@pytest.mark.long
@pytest.mark.timed
def test_pages_load_in_300_ms_with_10_000_topics_and_5_000_groups(servers):
    broker = servers.broker().with_console().start()
    admin, offsets = client.admin_client(broker.bootstrap), [TopicPartition("topic-00000", 0, 0)]
    for first in range(0, 10_000, 500):
        client.results(admin.create_topics([NewTopic(f"topic-{n:05}", 1, 1) for n in range(first, first + 500)]))
    for first in range(0, 5_000, 500):
        groups = [ConsumerGroupTopicPartitions(f"group-{n:05}", offsets) for n in range(first, first + 500)]
        for futures in [admin.alter_consumer_group_offsets([group]) for group in groups]:
            client.results(futures)
    medians = {path: statistics.median(load_seconds(broker.console + path) for _ in range(15))
               for path in ("/topics", "/topics?q=99", "/groups", "/")}
    print({path: f"{seconds * 1000:.0f} ms" for path, seconds in medians.items()})
    assert max(medians.values()) <= 0.3
