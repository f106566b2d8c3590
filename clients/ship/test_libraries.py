"""The test libraries: a new project for each, from the text of docs/use/testing.md, and `chronik dev` in a container.

The long form packs the binary under test as that page does. The short form only starts the release's jar and
npm package.
"""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import statistics
import sys

import pytest

from harness import client, guide, install, proc
from harness.asserts import assert_contains
from harness.options import options
from harness.tools import chronik
from ship.engines import Docker

pytestmark = [pytest.mark.alone, pytest.mark.chronik_only]
# What each section's tests print when they pass.
PASSED = {"JUnit": "Tests run: 1, Failures: 0", "Spring Boot": "Tests run: 1, Failures: 0", "Go": "--- PASS",
          "Node": "pass 1", "Rust": "1 passed", "A pytest fixture": "2 passed"}
PROGRAMS = install.PROGRAMS / "libraries"
# The guide installs the jar, which must not get into the user's own repository.
MAVEN_REPOSITORY = install.CACHE / "maven-for-guide"


@pytest.fixture(scope="module")
def packages(request, module_servers):
    module_servers.defer(lambda: shutil.rmtree(MAVEN_REPOSITORY / "chronik", ignore_errors=True))
    if not options.long or os.environ.get("CHRONIK_RELEASE"):
        return request.getfixturevalue("release")("SHA256SUMS").parent
    kinds = re.search(r"cargo xtask package (.*) --binary", guide.PAGE.read_text())[1].split()
    install.xtask("package", *kinds, "--out", module_servers.directory, is_shipped=False)
    return module_servers.directory


class Project:
    """A section's project, after all its commands but the last one, which runs the tests."""

    def __init__(self, servers, packages, title):
        self.folder, self.temporary, tools = (servers.directory / name for name in ("orders", "tmp", "tools"))
        self.temporary.mkdir()
        (tools / "bin").mkdir(parents=True)
        if title in ("Go", "Rust"):
            (tools / "bin/chronik").symlink_to(install.chronik_binary())
        if "pytest" in title:
            proc.run([sys.executable, "-m", "venv", tools])
        self.env = {
            "CHRONIK": install.ROOT, "PACKAGES": packages, "PATH": f"{tools}/bin:{os.environ['PATH']}",
            "CHRONIK_BIN": "", "TMPDIR": self.temporary, "GOFLAGS": "-count=1 -v", "npm_config_audit": "false",
            "npm_config_cache": tools / "npm", "CARGO_TARGET_DIR": install.CACHE / "cargo-for-guide",
            "JAVA_TOOL_OPTIONS": " ".join([*install.LIGHT_JVM, f"-Djava.io.tmpdir={self.temporary}"]),
            "MAVEN_OPTS": f"{os.environ.get('MAVEN_OPTS', '')} -Dmaven.repo.local={MAVEN_REPOSITORY}"}
        *setup, self.command = guide.write_project(title, self.folder)
        [self.source] = [path for path in self.folder.rglob("*.*") if path.name != "pom.xml"]
        self.run("\n".join(setup))

    def run(self, script, env=None, **process):
        return proc.run(["sh", "-ec", script], cwd=self.folder, env=self.env | (env or {}), timeout=1500, **process)

    def clusters(self):
        """Returns the process id of each cluster that the project runs, with that of its parent."""
        found = {}
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if b"\0--attached" in (process / "cmdline").read_bytes() and (process / "cwd").samefile(self.folder):
                    found[int(process.name)] = int(re.search(r"PPid:\s+(\d+)", (process / "status").read_text())[1])
        return found

    def leftovers(self):
        return [*self.clusters(), *self.temporary.glob("chronik*")]


@pytest.mark.long
@pytest.mark.parametrize("title", PASSED)
def test_project_passes_and_leaves_nothing_even_if_killed(servers, packages, title):
    project = Project(servers, packages, title)
    output = project.run(project.command, {"PYTEST_ADDOPTS": "-s"})
    assert_contains(output, PASSED[title], "node 2 crashed", "node 2 is back")
    assert project.leftovers() == []

    for is_whole_group in (False, True):
        tests = servers.program("killed", project.command.split(), cwd=project.folder, env=project.env)
        # The test has its fault before it, which takes far longer than one poll.
        tests.wait_until("the topic exists", lambda: any(project.temporary.glob("chronik-dev-*/node-1/orders-0")))
        [test] = project.clusters().values()
        os.kill(-os.getpgid(test) if is_whole_group else test, signal.SIGKILL)
        assert tests.process.wait(proc.DEADLINE) != 0
        proc.wait_until("nothing is left", lambda: not project.leftovers())

    missing = project.run(project.command, {"CHRONIK_BIN": "/no/chronik"}, expect="failure")
    assert_contains(missing, "/no/chronik", "CHRONIK_BIN")
    project.source.write_text(project.source.read_text().replace("--node 2", "--node 7"))
    assert_contains(project.run(project.command, expect="failure"), "chronik dev: there is no node 7")
    assert project.leftovers() == []


def test_jar_runs_its_own_binary_until_the_jvm_ends(packages, tmp_path):
    [jar] = packages.glob("chronik-junit-*.jar")
    abandoned = tmp_path / "chronik-junit-1.bin"
    abandoned.touch()
    os.utime(abandoned, (0, 0))
    java = ["java", *install.LIGHT_JVM, f"-Djava.io.tmpdir={tmp_path}", "-cp", jar, PROGRAMS / "Unclosed.java"]
    assert_contains(proc.run(java, env={"CHRONIK_BIN": "", "TMPDIR": tmp_path}), "answer: cut 0 connections")
    assert list(tmp_path.iterdir()) == []


def test_npm_package_runs_its_own_binary(servers, packages, tmp_path):
    proc.run(["tar", "--extract", "--file", *packages.glob("chronik-npm-*.tgz")], cwd=servers.directory)
    script = shutil.copy(PROGRAMS / "uses.mjs", servers.directory)
    assert_contains(proc.run(["node", script], env={"CHRONIK_BIN": "", "TMPDIR": tmp_path}), "done")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.long
@pytest.mark.parametrize("title", ["JUnit", "Spring Boot"])
def test_extension_has_the_scope_of_its_place(servers, packages, title):
    project = Project(servers, packages, title)
    shutil.copy(PROGRAMS / "ScopesTest.java", project.source.parent)
    project.source.unlink()
    assert_contains(project.run(project.command), "Tests run: 3, Failures: 0")
    assert project.leftovers() == []


@pytest.mark.long
def test_spring_boot_needs_no_setting_under_chronik_dev(servers, packages):
    project = Project(servers, packages, "Spring Boot")
    project.source.write_text(re.sub(r".*chronik\.cluster\(\).*", "", project.source.read_text()))
    assert_contains(project.run(f"{install.chronik_binary()} dev --port=0 -- {project.command}"), PASSED["Spring Boot"])


@pytest.mark.long
@pytest.mark.benchmark
def test_first_record_takes_a_third_of_the_time_of_embedded_kafka(servers, packages, tmp_path):
    [jar] = packages.glob("chronik-junit-*.jar")
    path = f"{tmp_path}:{jar}:{install.jars('embedded-kafka')}/*"
    proc.run(["javac", "-proc:none", "-cp", path, "-d", tmp_path, PROGRAMS / "FirstRecord.java"])
    running = servers.broker().start()
    chronik("produce", "orders", "-b", running.bootstrap, stdin="one tea\n")
    # By default, EmbeddedKafka has one node and the extension three. The running broker shows the client's floor.
    times = {("kafka", 1): [], ("chronik", 1): [], ("chronik", 3): [], ("running", 1): []}
    for _ in range(3):
        for case, seen in times.items():
            output = proc.run(["java", f"-Djava.io.tmpdir={tmp_path}", "-cp", path, "FirstRecord", *case],
                              env={"CHRONIK_BIN": "", "TMPDIR": tmp_path, "BOOTSTRAP_SERVERS": running.bootstrap})
            seen.append([int(figure) for figure in re.search(r"started (\d+) acknowledged (\d+)", output).groups()])
            print(*case, *seen[-1], flush=True)
    print(f"\n{'milliseconds':12} {'nodes':>5} {'started':>8} {'first record':>13} range")
    medians = {}
    for (kind, nodes), seen in times.items():
        started, first = zip(*seen)
        medians[kind, nodes] = statistics.median(first)
        print(f"{kind:12} {nodes:5} {statistics.median(started):8} {medians[kind, nodes]:13} {min(first)}-{max(first)}")
    for nodes in (1, 3):
        assert medians["chronik", nodes] <= medians["kafka", 1] / 3


@pytest.mark.long
@pytest.mark.root
def test_dev_serves_from_a_container_with_chaos(servers, release):
    docker = Docker(servers)
    docker("load", "--input", release("chronik-image-*"))
    for command in guide.write_project("In a container", servers.directory):
        proc.run(command.split(), env=docker.env)
    curl = [install.apt("curl", "curl"), "--fail", "--silent", "--noproxy", "*"]
    with docker.network():
        for node in (1, 2, 3):
            chronik("produce", "orders", "-b", "localhost:9092", stdin=f"{node}\n")
            assert_contains(chronik("chaos", "crash", f"--node={node}"), "crashed")
        assert {message.value() for message in client.read_messages("localhost:9092", "orders")} == {b"1", b"2", b"3"}
        assert_contains(proc.run([*curl, "http://localhost:9404/topics"]), "orders")
        assert proc.run([*curl, "http://localhost:8081/subjects"]).strip() == "[]"
    assert_contains(docker("logs", "kafka"), "chaos: at produce")

    # Only the clients' container knows the name.
    docker("run", "--detach", "--name=named", "chronik", "dev", "--expose", "broker.example")
    docker("exec", "named", "/chronik", "health", "--wait=60s")
    other = ["run", "--rm", "--interactive", "--link=named:broker.example", "chronik"]
    docker(*other, "produce", "orders", "-b", "broker.example:9092", stdin="one\n")
    docker(*other, "chaos", "move-leader", "--topic=orders", "--url=http://broker.example:9504")
    assert docker(*other, "consume", "orders", "-b", "broker.example:9092") == "one\n"
