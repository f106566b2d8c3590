"""The release's files, but for its images: each package is installed into an empty directory, and run."""

import hashlib
import json
import os
import re
import shutil
import sys
import tarfile
import tomllib

import pytest
from packaging.version import Version

from harness import install, proc

pytestmark = [pytest.mark.alone, pytest.mark.chronik_only]
VERSION = tomllib.loads((install.ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


@pytest.mark.long
def test_checksums_cover_every_file(release):
    sums = release("SHA256SUMS")
    checked = re.findall(r"(.*): OK", proc.run(["sha256sum", "--check", sums], cwd=sums.parent))
    assert {*checked, sums.name} == {path.name for path in sums.parent.iterdir()}


def test_third_parties_are_those_that_are_shipped(release, unpacked):
    text = release("chronik-third-party-*").read_text()
    crates = set(re.findall(r"^(\S+) \d\S*: \S", text.split("\n======== ")[0], re.M))
    assert {"tokio", "aws-lc-sys", "webpki-root-certs"} <= crates and not {"proptest", "cc", "chronik-log"} & crates
    assert "Permission is hereby granted" in text
    assert (unpacked / "THIRD-PARTY.txt").read_text() == text


@pytest.mark.long
def test_symbols_belong_to_the_binary(release, unpacked, tmp_path):
    with tarfile.open(release("chronik-symbols-*")) as archive:
        archive.extractall(tmp_path, filter="data")
    gdb = [install.apt("gdb", "gdb"), "-batch", "-ex", "info address main"]
    assert 'Symbol "main" is' not in proc.run([*gdb, unpacked / "chronik"], expect=None)
    assert 'Symbol "main" is' in proc.run([*gdb, shutil.copy(unpacked / "chronik", tmp_path)])


@pytest.mark.long
def test_binary_needs_no_newer_glibc_than_the_docs_name(release, unpacked):
    named = re.search(r"glibc 2\.(\d+) or newer", (install.ROOT / "README.md").read_text())[1]
    needed = re.findall(r"GLIBC_2\.(\d+)", proc.run(["objdump", "--dynamic-syms", unpacked / "chronik"]))
    assert max(map(int, needed)) == int(named)
    assert f"manylinux_2_{named}_" in release("*.whl").name


def test_helm_reads_the_chart(release):
    rendered = proc.run([install.kubernetes() / "helm", "template", "kafka", release("chronik-[0-9]*.tgz"),
                         "--kube-version=1.34", "--set=image.repository=registry.example/chronik"])
    assert f"registry.example/chronik:{VERSION}" in rendered


def test_packages_carry_the_pages_that_they_name(release, unpacked, tmp_path):
    proc.run(["dpkg-deb", "--extract", release("*.deb"), tmp_path])
    proc.run(["tar", "--extract", "--file", release("chronik-[0-9]*.tgz")], cwd=tmp_path)
    unit = (tmp_path / "usr/lib/systemd/system/chronik.service").read_text()
    assert (tmp_path / re.search(r"Documentation=file:/(.*)", unit)[1]).exists()
    for top in (unpacked, tmp_path / "usr/share/doc/chronik", tmp_path / "chronik"):
        assert (top / "docs/operate/alerts.md").exists()
        for path in top.rglob("*"):
            if path.suffix == ".md":
                prose = re.sub(r"(?s)```.*?```", "", path.read_text())
                named = [path.parent / link for link in re.findall(r"\]\(([^):#]+)[)#]", prose)]
            elif path.suffix in (".yml", ".yaml", ".properties"):
                named = [top / page for page in re.findall(r"docs/\S+\.md", path.read_text())]
            else:
                continue
            assert [target for target in named if not target.exists()] == [], path


def test_every_package_has_the_version_in_its_own_spelling(release, unpacked):
    assert proc.run([unpacked / "chronik", "--version"]).split()[:2] == ["chronik", VERSION]
    assert release(f"chronik-{Version(VERSION)}-*.whl")
    deb = proc.run(["dpkg-deb", "--field", release(f"chronik_{VERSION}_*.deb"), "Version"]).strip()
    final, _, candidate = VERSION.partition("-")
    proc.run(["dpkg", "--compare-versions", deb, "lt" if candidate else "eq", final])


def test_sbom_describes_the_binary(release, unpacked):
    sbom = json.loads(release("*.cdx.json").read_text())
    binary, urls = sbom["metadata"]["component"], {one["purl"] for one in sbom["components"]}
    assert binary["hashes"][0]["content"] == hashlib.sha256((unpacked / "chronik").read_bytes()).hexdigest()
    assert {url for one in sbom["dependencies"] for url in one["dependsOn"]} == urls
    names = {re.fullmatch(r"pkg:(.*)@\d+\.\d+\.\d+\S*", url)[1] for url in urls}
    assert {"cargo/tokio", "cargo/ring", "npm/htmx.org", "npm/uplot"} <= names and "cargo/proptest" not in names


@pytest.mark.long
def test_sbom_matches_the_schema_of_cyclonedx(release):
    script = ("import sys; from cyclonedx.schema import SchemaVersion; from cyclonedx.validation import json; "
              "sys.exit(json.JsonStrictValidator(SchemaVersion.V1_6).validate_str(sys.stdin.read()))")
    proc.run([sys.executable, "-c", script], stdin=release("*.cdx.json").read_text(),
             env={"PYTHONPATH": install.pip("cyclonedx", "cyclonedx-python-lib[json-validation]==11.14.0")})


def test_wheel_has_the_command_and_the_fixture_of_the_docs(release, tmp_path):
    page = (install.ROOT / "docs/use/testing.md").read_text()
    example = re.search(r"^```python\n(# test_with_fixture.py\n.*?)^```$", page, re.M | re.S)[1]
    (tmp_path / "test_with_fixture.py").write_text(example)
    site = tmp_path / "site"
    proc.run([sys.executable, "-m", "pip", "install", "--no-index", "--target", site, release("*.whl")])
    env = {"PYTHONPATH": site, "CHRONIK_BIN": ""}
    assert "Usage: chronik" in proc.run([site / "bin/chronik", "--help"], env=env)
    assert "2 passed" in proc.run([sys.executable, "-m", "pytest", "test_with_fixture.py"], cwd=tmp_path, env=env)


@pytest.mark.long
def test_actionlint_accepts_the_workflows():
    proc.run([install.actionlint(), *install.ROOT.glob(".github/workflows/*.yml")])


def test_workflows_name_each_action_by_its_commit():
    text = "".join(path.read_text() for path in install.ROOT.glob(".github/workflows/*.yml"))
    assert [use for use in re.findall(r"uses: (\S+)", text) if not re.fullmatch(r"\./.*|.*@[0-9a-f]{40}", use)] == []


def test_archive_runs_where_it_is_unpacked_and_accepts_its_samples(unpacked):
    # The secure sample needs the operator's keys and passwords. The Rust test samples.rs starts it with some.
    samples = [path for path in unpacked.glob("samples/*.properties") if path.name != "secure.properties"]
    assert samples
    for sample in samples:
        assert "can start with it" in proc.run([unpacked / "chronik", "config", "check", sample])


@pytest.mark.root
def test_deb_installs_serves_with_the_units_command_and_leaves_the_data_when_purged(servers, release, libraries):
    root = servers.directory / "root"
    (root / "etc").mkdir(parents=True)
    for name in ("passwd", "group", "shadow", "gshadow"):
        (root / "etc" / name).touch()
    dpkg = ["dpkg", f"--root={root}", "--force-script-chrootless"]
    proc.run([*dpkg, "--force-depends", "--install", release("*.deb")])
    for library in libraries:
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
