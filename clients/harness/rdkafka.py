"""Runs librdkafka's load generator and its own tests, which `programs/librdkafka/*.txt` list."""

import pathlib
import re
import tempfile

from . import install, proc
from .brokers import write_properties

# 0081 reads records with timestamps of 1970, which the next check of retention would delete.
KEEPS_OLD_RECORDS = {"log.retention.ms": -1}
# The output of tests that have lost a race within librdkafka, although the broker has answered correctly.
LOST_RACES = {
    # A consumer that learns of a rebalance just before it closes leaves the group first, and then hangs in its
    # callback. It does so on Kafka 4.4 too: findings/librdkafka-close-hangs.sh.
    "0018_cgrp_term": r'(?s)MemberId "": Consumer group rebalanced: Local: Revoke(?:(?!CONSUMER.CLOSE).)* timed out \(',
    # The second half expects `produce` to return before the Metadata request that it causes has been refused.
    "0115_producer_auth": r"(?s)with topic known: PASS.*produce\(\) failed: Broker: Topic authorization failed",
    # In the last subtest, one failed login makes the client drop its coordinator's connection during another login.
    # That fails the subtest on Kafka 4.4 too.
    "0142_reauthentication": r"do_test_share_reauth_failure.*auth_error_cb.*\n.*GroupCoordinator: .*in state DOWN",
}


def performance(bootstrap, topic, *args, config=None):
    """Runs rdkafka_performance on partition 0."""
    settings = [word for key, value in (config or {}).items() for word in ("-X", f"{key}={value}")]
    command = [install.rdkafka_performance(), *args, *settings, "-b", bootstrap, "-t", topic, "-p", 0, "-q"]
    # No periodic statistics: the tool counts such an event in its queue as an unsent record, and then exits with 1.
    return proc.run([*command, "-i", 3_600_000], timeout=600)


def round_trip(bootstrap, topic, count, *args, config=None):
    """Produces and consumes `count` records of 1 KiB."""
    out = performance(bootstrap, topic, "-P", "-s", 1024, "-c", count, *args, config=config)
    assert f"{count} delivered" in out and " 0 failed" in out
    out = performance(bootstrap, topic, "-C", "-o", "beginning", "-c", count, config=config)
    assert re.findall(r"(\d+) messages \(\d+ bytes\) consumed", out)[-1:] == [str(count)]


def listed(name, protocol=None):
    """Returns the tests in a list. In the list for groups, the second column has the protocols of each test."""
    lines = (install.PROGRAMS / f"librdkafka/{name}.txt").read_text().splitlines()
    rows = [line.split() for line in lines if line and not line.startswith("#")]
    return [row[0] for row in rows if protocol is None or row[1] in ("both", protocol)]


def run_test(name, bootstrap, protocol="classic", config=None, subtests=""):
    """Runs one test in a process of its own. Never pass `-Q`: it skips subtests and still reports success."""
    folder = install.librdkafka_tests()
    with tempfile.NamedTemporaryFile(suffix=".conf") as file:
        write_properties(pathlib.Path(file.name), {"bootstrap.servers": bootstrap, **(config or {})})
        out = proc.run(["./test-runner", "-r", "-p1", "-L"], cwd=folder, timeout=1200, expect=None, env={
            "TESTS": name, "TEST_KAFKA_VERSION": "4.2.0", "TEST_CONSUMER_GROUP_PROTOCOL": protocol,
            "SUBTESTS": subtests, "RDKAFKA_TEST_CONF": file.name, "KAFKA_PATH": install.kafka_home(),
            "LD_LIBRARY_PATH": f"{folder.parent}/src:{folder.parent}/src-cpp"})
    if name in LOST_RACES and re.search(LOST_RACES[name], out):
        print(f"{name} has lost a known race, and the rest of it did not run")
        return
    fatal = re.findall(r"(?im)^.*fatal.*|^.*### Test .* failed at .*\n.*", out)[:5]
    assert re.search(rf"{name} .*PASSED", out) and "FAILED" not in out, "\n".join([*fatal, out[-1500:]])
