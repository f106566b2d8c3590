"""Runs the playbook of docs/operate/ansible.md over SSH, on three machines with systemd, under a producer's load.

The guide's files are unchanged, but for the host names and the package's path. The tests share one cluster.
"""

import re
import sys

import pytest

from harness import install, proc
from harness.asserts import assert_contains
from harness.load import Writer, verify, wait_for_progress
from kubernetes.control_plane import certificate
from ship.machines import Machines

pytestmark = [pytest.mark.alone, pytest.mark.chronik_only, pytest.mark.root, pytest.mark.long]
GUIDE = (install.ROOT / "docs/operate/ansible.md").read_text()
ANSIBLE = "ansible-core==2.19.15"
NODES = [1, 2, 3]


class Site:
    """The folder with the guide's files, and the machines of its inventory."""

    def __init__(self, servers, package):
        self.machines, self.folder = Machines(servers, NODES), servers.directory / "site"
        self.hosts = [self.machines.network.address(node) for node in NODES]
        self.bootstrap = ",".join(f"{host}:9092" for host in self.hosts)
        self.tls = self.folder / "tls"
        self.tls.mkdir(parents=True)
        for text, name in re.findall(r"(?ms)^```\w+\n(# (\S+)\n.*?)^```$", GUIDE):
            (self.folder / name).write_text(text)
        self.edit("inventory.yml", r"kafka-(\d)\.example\.com", lambda found: self.hosts[int(found[1]) - 1])
        self.edit("inventory.yml", r"\S+\.deb", str(package))
        certificate(self.tls, "ca", "/CN=ca", ca=None)
        (self.tls / "ca.pem").symlink_to("ca.crt")
        self.issue_certificates()

    def issue_certificates(self):
        for host in self.hosts:
            certificate(self.tls, host, f"/CN={host}", f"IP:{host}")
            parts = [(self.tls / f"{host}.{kind}").read_text() for kind in ("key", "crt")]
            (self.tls / f"{host}.pem").write_text("".join(parts))

    def edit(self, name, pattern, replacement):
        text, count = re.subn(pattern, replacement, (self.folder / name).read_text())
        assert count, f"{name} has no {pattern}"
        (self.folder / name).write_text(text)

    def play(self, *more, **process):
        """Runs the guide's command, and returns its output."""
        [arguments] = re.findall(r"(?m)^ansible-playbook (.*)", GUIDE)
        ssh = [*self.machines.ssh_options, "-oControlMaster=auto", "-oControlPersist=20"]
        env = {"PYTHONPATH": install.pip("ansible", ANSIBLE), "ANSIBLE_HOME": self.folder, "LC_ALL": "C.UTF-8",
               "ANSIBLE_SSH_ARGS": " ".join(ssh), "ANSIBLE_PIPELINING": 1, "ANSIBLE_PYTHON_INTERPRETER": "auto_silent"}
        out = proc.run([sys.executable, "-m", "ansible", "playbook", *arguments.split(), *more], cwd=self.folder,
                       env=env, timeout=1200, **process)
        assert "replace-this" not in out, "a password is in the output"
        return out

    def chronik(self, arguments):
        return self.machines.run(
            2, f"chronik {arguments} -b {self.bootstrap} --command-config /etc/chronik/admin.properties")

    def starts(self):
        """Returns for each node how often systemd has started it."""
        return [self.machines.run(node, "journalctl -u chronik").count("Starting chronik") for node in NODES]

    def play_and_count_starts(self, *more, **process):
        before = self.starts()
        out = self.play(*more, **process)
        return out, [now - then for now, then in zip(self.starts(), before)]


@pytest.fixture(scope="module")
def site(module_servers, release):
    """The installed cluster. In the end it must have every record that the guide's user has written meanwhile."""
    site = Site(module_servers, release("*.deb"))
    assert site.play_and_count_starts("--diff")[1] == [1, 1, 1]
    login = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(site.tls / "ca.pem"),
             "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "shop", "sasl.password": "replace-this-3"}
    writer = Writer(module_servers, site.bootstrap, [("orders", index) for index in range(6)], rate=10, config=login)
    wait_for_progress([writer])
    yield site
    wait_for_progress([writer])
    writer.stop()
    verify(site.bootstrap, "orders", [writer], **login, **{"group.id": "shop"})
    site.chronik("cluster status")


def test_second_run_changes_nothing(site):
    out, starts = site.play_and_count_starts()
    assert (re.findall(r"changed=(\d+)", out), starts) == (["0", "0", "0"], [0, 0, 0]), out


def test_invalid_setting_reaches_no_node(site):
    out, starts = site.play_and_count_starts("-e", '{"chronik_settings": {"num.partitions": "many"}}', expect="failure")
    assert_contains(out, "failed to validate", "num.partitions")
    assert starts == [0, 0, 0]
    assert "many" not in site.machines.run(1, "cat /etc/chronik/server.properties")


def test_rolling_change_stops_before_an_outage_and_continues_later(site):
    site.chronik("topic create lonely --partitions 1 --replication-factor 1")
    site.chronik("cluster move lonely-0 --to 2 --execute")
    site.edit("inventory.yml", "hours: 168", "hours: 72")
    assert_contains(site.play("--check", "--diff"), "+log.retention.hours=72")
    out, starts = site.play_and_count_starts(expect="failure")
    assert_contains(out, "do not stop node 2", "lonely-0")
    assert starts == [1, 0, 0]

    site.chronik("topic alter lonely --replication-factor 3")
    assert site.play_and_count_starts()[1] == [0, 1, 1]
    for node in NODES:
        assert re.search(r"log\.retention\.hours\W+72\b", site.chronik(f"config describe {node}"))


def test_new_package_restarts_each_node_once(site, release, tmp_path):
    proc.run(["dpkg-deb", "--raw-extract", release("*.deb"), tmp_path / "next"])
    site.edit(tmp_path / "next/DEBIAN/control", r"Version: .*", r"\g<0>+next")
    proc.run(["dpkg-deb", "-Znone", "--build", tmp_path / "next", site.folder / "next.deb"])
    site.edit("inventory.yml", r"\S+\.deb", "next.deb")
    assert site.play_and_count_starts()[1] == [1, 1, 1]


def test_new_disk_topic_and_certificates_restart_no_other_node(site):
    site.machines.run(1, "systemctl stop chronik && rm -r /var/lib/chronik")
    site.edit("resources.yml", "topics:\n", "topics:\n  - {name: returns}\n")
    site.issue_certificates()
    assert site.play_and_count_starts()[1] == [1, 0, 0]
    assert_contains(site.chronik("topic list"), "returns")
    site.chronik("cluster can-stop 2 --wait 2m")
    presented = proc.run(["openssl", "s_client", "-connect", f"{site.hosts[1]}:9092"], expect=None)
    assert_contains(presented, (site.tls / f"{site.hosts[1]}.crt").read_text())
