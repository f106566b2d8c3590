"""`chronik dev` for tests: around a command, and attached to a library. The suite `libraries` has those themselves."""

import os
import re
import subprocess
import sys
import tomllib

import pytest

from harness import guide, install, proc
from harness.asserts import assert_contains
from harness.options import options
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only


def test_example_of_a_command_passes(servers):
    setup, command = guide.write_project("Any test command", servers.directory)
    tools = servers.directory / "tools"
    env = {"PATH": f"{tools}/bin:{os.path.dirname(sys.executable)}:{os.environ['PATH']}"}
    # The short form has the packages already.
    if options.long:
        proc.run([sys.executable, "-m", "venv", tools])
        proc.run(setup.split(), env=env)
    (tools / "bin").mkdir(parents=True, exist_ok=True)
    (tools / "bin/chronik").symlink_to(install.chronik_binary())
    assert "1 passed" in proc.run(command.split(), cwd=servers.directory, env=env)


def test_guide_names_this_version():
    version = tomllib.loads((install.ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    assert set(re.findall(r"chronik-junit</artifactId>\s*<version>(.*)<", guide.PAGE.read_text())) == {version}


def test_chaos_fails_a_command_that_neither_produces_nor_consumes():
    dev = ["dev", "--port=0", "--nodes=2", "--chaos", "--"]
    assert_contains(chronik(*dev, install.chronik_binary(), "topic", "create", "orders", expect=1), "-count=1")
    assert "tested nothing" not in chronik(*dev, "sh", "-c", "exit 7", expect=7)


def test_a_fault_that_never_happens_fails_the_command():
    ask = ["dev", "--port=0", "--nodes=1", "--", install.chronik_binary(), "chaos", "crash", "--at=produce"]
    assert_contains(chronik(*ask, "--topic=misspelt", expect=1), "no request came", "misspelt", "did not happen")
    assert_contains(chronik(*ask, "--node=2", expect=1), "there is no node 2")


def attached(*arguments):
    return [install.chronik_binary(), "dev", "--attached", "--nodes=1", *arguments]


def test_each_line_gets_one_answer(tmp_path):
    def answers(*arguments, **process):
        return proc.run(["sh", "-c", '"$@" 2> /dev/null', "sh", *attached(*arguments)], env={"TMPDIR": tmp_path},
                        **process).splitlines()

    ready, unknown, empty, *rest = answers(stdin="fire\n\ncrash --node 7\nlose-response\nstop\ndisconnect\n")
    assert ready.startswith("ok BOOTSTRAP_SERVERS=localhost:") and ":9092\t" not in ready
    assert re.match("error .*fire.*move-leader", unknown) and empty.startswith("error ")
    assert rest == ["error there is no node 7", "ok the fault waits for the next produce request"]
    [refused] = answers("--set=num.partitions=many", expect=1)
    assert re.match("error .*num.partitions", refused)
    assert list(tmp_path.iterdir()) == []


def test_cluster_ends_with_its_parent_although_its_input_stays_open(tmp_path):
    with proc.spawn(["sh", "-c", '"$@"; exit', "sh", *attached()], env={"TMPDIR": tmp_path}, stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE) as parent:
        assert parent.stdout.readline().startswith(b"ok ")
        proc.kill(parent)
        proc.wait_until("the data is deleted", lambda: not any(tmp_path.iterdir()))
        assert parent.stdout.read() == b""


def test_next_cluster_deletes_only_the_data_of_a_killed_one(servers, tmp_path):
    def start(name):
        program = servers.program(name, attached(), env=env, stdin=subprocess.PIPE)
        program.wait_for_output("ok ")
        [new] = set(tmp_path.iterdir()) - set(data.values())
        data[name] = new
        return program

    env, data = {"TMPDIR": tmp_path}, {}
    for program in [start(name) for name in ("running", "killed", "reused", "renamed")][1:]:
        program.kill()
    renamed = data["renamed"].rename(f"{data['renamed']}.saved")
    proc.run(attached(f"--data-dir={data['reused']}"), env=env)
    proc.run(attached(), env=env)
    assert set(tmp_path.iterdir()) == {data["running"], data["reused"], renamed}
