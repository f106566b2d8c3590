"""The `.tar.gz` and the `.deb` that `cargo xtask package` writes, each installed into an empty directory."""

import os
import re
import shutil
import tarfile

import pytest

from harness import install, proc

pytestmark = [pytest.mark.alone, pytest.mark.chronik_only]


@pytest.fixture(scope="module")
def packages(module_servers):
    install.xtask("package", "--out", module_servers.directory)
    return module_servers.directory


def test_archive_runs_where_it_is_unpacked_and_accepts_its_samples(packages, tmp_path):
    with tarfile.open(next(packages.glob("*.tar.gz"))) as archive:
        archive.extractall(tmp_path, filter="data")
    [unpacked] = tmp_path.iterdir()
    # The secure sample needs the operator's keys and passwords. crates/chronik/tests/it/samples.rs starts it with some.
    samples = [path for path in unpacked.glob("samples/*.properties") if path.name != "secure.properties"]
    assert samples
    for sample in samples:
        assert "can start with it" in proc.run([unpacked / "chronik", "config", "check", sample])


@pytest.mark.root
def test_deb_installs_serves_with_the_units_command_and_leaves_the_data_when_purged(servers, packages):
    root = servers.directory / "root"
    (root / "etc").mkdir(parents=True)
    for name in ("passwd", "group", "shadow", "gshadow"):
        (root / "etc" / name).touch()
    dpkg = ["dpkg", f"--root={root}", "--force-script-chrootless"]
    proc.run([*dpkg, "--force-depends", "--install", next(packages.glob("*.deb"))])
    for library in install.packed_libraries():
        (root / library[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, root / library[1:])
    uid, gid = map(int, re.search(r"^chronik:[^:]*:(\d+):(\d+):", (root / "etc/passwd").read_text(), re.M).groups())

    unit, state = (root / "usr/lib/systemd/system/chronik.service").read_text(), root / "var/lib/chronik"
    state.mkdir(parents=True)
    os.chown(state, uid, gid)
    # The package's own ports may be in use on this machine.
    plain, controller, http = (f"localhost:{port}" for port in proc.free_ports(3))
    inside = ["chroot", f"--userspec={uid}:{gid}", root]
    node = servers.program("node", [*inside, *re.search(r"^ExecStart=(.*)$", unit, re.M)[1].split(),
                                    "--set", f"listeners=PLAINTEXT://{plain},CONTROLLER://{controller}",
                                    "--set", f"chronik.http.listener={http}"])
    proc.run([*inside, "/usr/bin/chronik", "health", plain, "--wait", "120s"])
    node.process.terminate()
    assert re.findall(r".* (?:WARN|ERROR) .*", node.finish()) == []

    proc.run([*dpkg, "--purge", "chronik"])
    assert not (root / "usr/bin/chronik").exists()
    assert (state / "meta.properties").exists()
