"""Lists how Chronik differs from a release of Apache Kafka in what the two define.

Compared are the APIs and versions on both kinds of listener, the error codes, the features and metadata versions, the
record types of the metadata log and the coordinators, and the configuration keys. Kafka's side is read from its jars,
so `KAFKA_HOME=... clients/run quick comparison` lists what another release has changed. The test fails unless the table
in docs/design/protocol.md explains every difference, and every entry of that table explains one.
"""

import fnmatch
import json
import re

import pytest

from harness import install, proc
from harness.protocol import APIS, Connection
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
DOCS = install.ROOT / "docs"


def table(page, heading):
    """Returns the cells of the rows of the table under a heading."""
    section = (DOCS / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    rows = [line.split("|")[1:-1] for line in section.splitlines() if line.startswith("|")]
    return [[cell.strip() for cell in row] for row in rows[2:]]


def bounds(text):
    """The numbers in a description of a range, such as `[1,...]` or `at least 1`."""
    return [float(number) for number in re.findall(r"(?<![\w.])-?\d+(?:\.\d+)?", text)]


def key_facts(scope, kind, default, valid, update_mode, internal):
    facts = {"type": kind, "default": default, "bounds": bounds(valid), "internal": internal}
    return facts | ({"update mode": update_mode} if scope == "broker" else {})


def read_kafka():
    """Returns subject -> facts. Facts that only one side has, such as the name of a record, are only shown."""
    # The program is compiled anew, because another release may need that.
    out = proc.run(["java", *install.LIGHT_JVM, "-cp", f"{install.kafka_home()}/libs/*",
                    install.PROGRAMS / "java/Inventory.java", "announced", "errors", "features", "levels", "records",
                    "keys"])
    parts = {part: [line.split("\t") for line in lines.splitlines()]
             for part, lines in re.findall(r"(?m)^# (\w+): .*\n((?:.*\t.*\n)+)", out)}
    found = {}
    for listener, key, name, oldest, newest in parts["announced"]:
        found[f"{listener} API {key}"] = {"name": name, "versions": f"{oldest}-{newest}"}
    for code, name, retriable in parts["errors"]:
        found[f"error {code}"] = {"name": name, "retriable": retriable == "true"}
    for name, lowest, highest in parts["features"]:
        found[f"feature {name}"] = {"levels": f"{lowest}-{highest}"}
    for level, name, new_formats, defaults in parts["levels"]:
        found[f"metadata.version {level}"] = {"name": name, "new formats": new_formats == "true", "defaults": defaults}
    for log, kind, name, newest in parts["records"]:
        found[f"{log} record {kind}"] = {"name": name, "newest version": newest}
    for scope, name, kind, default, valid, _, update_mode, internal in parts["keys"]:
        default = None if default in ("<null>", "<none>") else default
        found[f"{scope} key {name}"] = key_facts(scope, kind.lower(), default, valid, update_mode, bool(internal))
    return found


def read_chronik(node):
    """Asks the node and the binary. Levels, records and errors come from the page that is generated from the code."""
    found, names = {}, {api.key: api.name for api in APIS.values()}
    for listener, name in (("broker", "PLAINTEXT"), ("controller", "CONTROLLER")):
        for api in Connection(node.address(name)).call("ApiVersions", 0)["api_keys"]:
            found[f"{listener} API {api['api_key']}"] = {
                "name": names[api["api_key"]], "versions": f"{api['min_version']}-{api['max_version']}"}
    for feature in json.loads(chronik("cluster", "features", "-b", node.bootstrap, "-o", "json"))["features"]:
        found[f"feature {feature['name']}"] = {"levels": f"{feature['min']}-{feature['max']}"}
    for code, name, retriable in table("reference/levels.md", "Error codes"):
        found[f"error {code}"] = {"name": name, "retriable": retriable == "yes"}
    for level, name, new_formats, defaults in table("reference/levels.md", "Metadata versions"):
        found[f"metadata.version {level}"] = {"name": name, "new formats": new_formats == "yes", "defaults": defaults}
    for log, kind, _, newest in table("reference/levels.md", "Record types"):
        found[f"{log.strip('`')} record {kind}"] = {"newest version": newest}
    for key in json.loads(chronik("config", "reference", "-o", "json")):
        scope = key["scope"].replace(" ", "-")
        found[f"{scope} key {key['name']}"] = key_facts(scope, key["type"], key["default"], key["valid"],
                                                        key["update_mode"], key["internal"])
    return found


def differences(kafkas, ours):
    """Yields each difference as `subject: aspect`, and its details."""
    for subject in kafkas | ours:
        theirs, own = kafkas.get(subject), ours.get(subject)
        label = " ".join(filter(None, [subject, (theirs or own).get("name")]))
        if theirs and own:
            yield from ((f"{label}: {aspect}", f"Kafka {theirs[aspect]!r}, Chronik {own[aspect]!r}")
                        for aspect in own if own[aspect] != theirs[aspect])
        else:
            facts = ", ".join(f"{aspect} {value}" for aspect, value in (theirs or own).items() if aspect != "name")
            yield f"{label}: only in {'Kafka' if theirs else 'Chronik'}", facts


def test_the_documentation_explains_every_difference(broker, capsys):
    found = dict(differences(read_kafka(), read_chronik(broker)))
    rows = table("design/protocol.md", "The comparison with Kafka's definitions")
    patterns = [pattern for cell, _ in rows for pattern in re.findall("`(.*?)`", cell)]
    explained = {pattern: fnmatch.filter(found, pattern) for pattern in patterns}
    problems = [f"{what} ({details})" for what, details in found.items()
                if not any(what in matches for matches in explained.values())]
    problems += [f"`{pattern}` is listed, but is no difference" for pattern in patterns if not explained[pattern]]
    with capsys.disabled():
        print("", *(f"{len(matches):3} explained by {pattern}" for pattern, matches in explained.items()), sep="\n")
    if problems:
        pytest.fail("\n".join([f"not explained, for the Kafka in {install.kafka_home()}:", *problems]), pytrace=False)
