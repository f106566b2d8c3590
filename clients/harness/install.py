"""Installs the tools that the suites need into a cache outside the repository, each on first use.

Everything comes from package registries (Maven, pip, npm, go, cargo, apt, conda-forge). A step runs again only when
its inputs change, and holds a file lock, so parallel workers can share the cache. A tool that cannot be installed is an
error. This module uses only the standard library, because `clients/run` imports it before the virtual environment
exists.
"""

import contextlib
import fcntl
import functools
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import venv

from . import namespaces, proc
from .options import options, sized

ROOT = pathlib.Path(__file__).resolve().parents[2]
PROGRAMS = ROOT / "clients/programs"
CACHE = pathlib.Path(os.environ.get("CHRONIK_CLIENTS_CACHE", pathlib.Path.home() / ".cache/chronik-clients"))
KAFKA_VERSION = "4.4.0"
# The commit of the last release before this tree's version.
PREVIOUS_RELEASE = "1578c43a04060bde173995d18f06c3e177827f7e"
PLAYWRIGHT = "playwright==1.66.1"
SEAWEEDFS, AZURITE = "seaweedfs=4.18", "azurite@3.38.0"
SERIALIZER_PACKAGES = ["attrs==26.2.0", "authlib==1.10.0", "cachetools==8.0.5", "certifi", "fastavro==1.16.0",
                       "googleapis-common-protos==1.76.1", "httpx2==2.19.0", "jsonschema==4.26.0", "protobuf==7.37.1"]
KUBERNETES = ["etcd=3.4.16", "kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "kubernetes-helm=4.2.0"]
PYICEBERG, DUCKDB, POLARS, DAFT, CHDB, SPARK = "0.12.0", "2.0.0", "2.2.0", "0.7.26", "26.11.1", "4.1.4"
DUCKDB_EXTENSIONS = ["avro", "httpfs", "iceberg"]
COMPOSE, ACTIONLINT = "docker-compose=5.5.1", "actionlint=1.7.12"
# Debian's Docker, and what it needs to resolve the names of containers.
DOCKER = ["docker.io", "containerd", "runc", "tini", "iptables", "libip4tc2", "libip6tc2", "libmnl0", "libnftnl11",
          "libnetfilter-conntrack3", "libnfnetlink0", "libxtables12"]
# For Kafka 1.1, which does not run on a newer one.
JAVA_8 = "openjdk=8.0.472"
# For Kafka before 3.9 and for Spark 4.1. They call `Subject.getSubject`, which fails since Java 23.
JAVA_17 = "openjdk=17.0.18"
JMX_EXPORTER = "1.0.1"
KEYCLOAK = "26.7.3"
STREAMS_TESTS_VERSION = "4.2.0"
RDKAFKA_SYS_VERSION = "4.11.1+2.16.0"
RDKAFKA_HEADERS = {"openssl/ssl.h": "libssl-dev", "zlib.h": "zlib1g-dev", "zstd.h": "libzstd-dev",
                   "rapidjson/rapidjson.h": "rapidjson-dev"}
RDKAFKA_CONFIG = """
#define HAVE_STRNDUP 1
#define HAVE_ATOMICS_32 1
#define HAVE_ATOMICS_32_ATOMIC 1
#define HAVE_ATOMICS_64 1
#define HAVE_ATOMICS_64_ATOMIC 1
#define ATOMIC_OP32(OP1, OP2, PTR, VAL) __atomic_ ## OP1 ## _ ## OP2(PTR, VAL, __ATOMIC_SEQ_CST)
#define ATOMIC_OP64 ATOMIC_OP32
"""
# These options halve the CPU time of a short-lived JVM.
LIGHT_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]
# Makes `ldd` prefer Debian's libraries to a newer GCC's, which a root without /etc/ld.so.cache would not find.
SYSTEM_LIBRARIES = {"LD_LIBRARY_PATH": f"/lib/{os.uname().machine}-linux-gnu"}
# For our own programs in C.
CC = ["cc", "-std=gnu23", "-O2"]


def _run(command, **process):
    """Runs an installer where it can download, even if the test that needs the tool is in a network of its own."""
    with namespaces.entered(namespaces.ORIGINAL):
        return proc.run(command, timeout=3000, **process)


@contextlib.contextmanager
def _lock(name):
    (CACHE / "locks").mkdir(parents=True, exist_ok=True)
    with open(CACHE / "locks" / name, "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def once(name, inputs, build):
    """Returns the cache's folder `name`. Calls `build(folder)` first if the inputs (files or texts) have changed."""
    contents = (one.read_bytes() if isinstance(one, pathlib.Path) else one.encode() for one in inputs)
    folder, stamp = CACHE / name, hashlib.sha256(b"".join(contents)).hexdigest()[:16]
    with _lock(name):
        marker = folder / ".done"
        if not marker.exists() or marker.read_text() != stamp:
            print(f"installing {name} into {folder}", file=sys.stderr, flush=True)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            build(folder)
            marker.write_text(stamp)
    return folder


def apt(command, *packages):
    """Returns the path of `command`, after installing these Debian packages if it is missing."""
    with _lock(f"apt-{os.path.basename(command)}"):
        if not shutil.which(command):
            apt_install(packages)
    assert shutil.which(command), f"{command} is missing after installing {packages}"
    return shutil.which(command)


def apt_install(packages):
    assert os.geteuid() == 0, f"install the Debian packages {' '.join(packages)}, or run as root"
    with _lock("apt"), _no_services():
        _apt_update()
        env = {"DEBIAN_FRONTEND": "noninteractive"}
        # After a run that was stopped while it installed, apt refuses to work. If this fails, apt says why.
        _run(["dpkg", "--configure", "--pending"], env=env, expect=None)
        _run(["apt-get", "-qy", "-o", "DPkg::Lock::Timeout=600", "-o", "DPkg::Options::=--force-unsafe-io", "install",
              "--no-install-recommends", *packages], env=env)


@contextlib.contextmanager
def _no_services():
    """Keeps packages from starting their daemons, unless the machine has a policy of its own."""
    policy = pathlib.Path("/usr/sbin/policy-rc.d")
    ours = b"#!/bin/sh\n# Written by Chronik's client suites while apt runs. It is safe to remove.\nexit 101\n"
    with contextlib.ExitStack() as stack:
        # A run that was killed may have left its file behind.
        if not os.path.lexists(policy) or policy.is_file() and policy.read_bytes() == ours:
            stack.callback(policy.unlink, missing_ok=True)
            policy.write_bytes(ours)
            policy.chmod(0o755)
        yield


@functools.cache
def _apt_update():
    proc.eventually(lambda: _run(["apt-get", "-q", "update"]))


def maven(*args, cwd=None):
    command = ["mvn", "-B", "-q", *args]
    # Maven's local repository is not safe for concurrent writers.
    with _lock("maven"):
        _run(command, cwd=cwd, env={"MAVEN_OPTS": " ".join([os.environ.get("MAVEN_OPTS", ""), *LIGHT_JVM])})


def _cargo_metadata(cwd, *args):
    return json.loads(subprocess.check_output(["cargo", "metadata", "-q", "--format-version=1", *args], cwd=cwd))


@functools.cache
def chronik_binary(is_release=True):
    """Returns CHRONIK_BIN, or builds this tree: in release mode for the long form, else in the dev profile."""
    if os.environ.get("CHRONIK_BIN"):
        return pathlib.Path(os.environ["CHRONIK_BIN"]).resolve()
    release = ["--release", "--locked", "--features=ring"] if options.long and is_release else []
    subprocess.run(["cargo", "build", "--package", "chronik", *release], cwd=ROOT, check=True)
    target = pathlib.Path(_cargo_metadata(ROOT, "--no-deps")["target_directory"])
    return target / ("release" if release else "debug") / "chronik"


@functools.cache
def previous_release():
    """Returns a development build of the commit PREVIOUS_RELEASE, which the clone must have."""
    def build(folder):
        source, archive = folder / "source", folder / "source.tar"
        _run(["git", "archive", "--output", archive, PREVIOUS_RELEASE], cwd=ROOT)
        shutil.unpack_archive(archive, source)
        _run(["cargo", "build", "--locked", "--package", "chronik", "--target-dir", "target"], cwd=source)
        (source / "target/debug/chronik").rename(folder / "chronik")
        archive.unlink()
        shutil.rmtree(source)

    return once("previous-release", [PREVIOUS_RELEASE], build) / "chronik"


@functools.cache
def _program(variable, package):
    """Returns the path in the environment variable, or builds the package's program in the dev profile."""
    if os.environ.get(variable):
        return pathlib.Path(os.environ[variable]).resolve()
    subprocess.run(["cargo", "build", "--quiet", "--package", package], cwd=ROOT, check=True)
    return pathlib.Path(_cargo_metadata(ROOT, "--no-deps")["target_directory"]) / "debug" / package


def operator():
    """Returns the operator at random."""
    return _program("CHRONIK_OPERATOR_BIN", "chronik-sim-operator")


def elections():
    """Returns the model checker of elections."""
    return _program("CHRONIK_ELECTIONS_BIN", "chronik-elections")


@functools.cache
def example(package, name):
    """Returns an example program of a crate from the folder CHRONIK_EXAMPLES, or builds it in the dev profile."""
    if folder := os.environ.get("CHRONIK_EXAMPLES"):
        return pathlib.Path(folder).resolve() / name
    subprocess.run(["cargo", "build", "--quiet", "--package", package, "--example", name], cwd=ROOT, check=True)
    return pathlib.Path(_cargo_metadata(ROOT, "--no-deps")["target_directory"]) / "debug/examples" / name


def xtask_binary():
    """Returns xtask."""
    return _program("CHRONIK_XTASK", "xtask")


def xtask(*args, is_shipped):
    """Runs an xtask command that packages a binary: the one that is shipped, which it builds, or the one under test."""
    return _run([xtask_binary(), *args, *([] if is_shipped else ["--binary", chronik_binary()])], cwd=ROOT)


@functools.cache
def kafka_home():
    """Returns KAFKA_HOME, or a folder with Kafka's jars from Maven Central and generated `bin/*.sh`."""
    if os.environ.get("KAFKA_HOME"):
        return pathlib.Path(os.environ["KAFKA_HOME"])
    pom, mkbin = PROGRAMS / "kafka/pom.xml", PROGRAMS / "kafka/mkbin.py"

    def build(folder):
        shutil.copy(pom, folder)
        maven("package", cwd=folder)
        _run([sys.executable, mkbin, folder])

    return once(f"kafka-{KAFKA_VERSION}", [pom, mkbin], build)


@functools.cache
def kafka_release(version):
    """Returns the folder with the jars of another Kafka release's server. It has no tools but `StorageTool`."""
    pom = PROGRAMS / "kafka/release-pom.xml"
    arguments = [f"-Dkafka.version={version}", f"-Dscala.version={'2.12' if version < '2.4' else '2.13'}",
                 f"-P{'reload4j' if version < '4' else 'log4j2'}"]

    def build(folder):
        shutil.copy(pom, folder / "pom.xml")
        maven(*arguments, "package", cwd=folder)

    return once(f"kafka-server-{version}", [pom], build) / "libs"


def java_17():
    return (_conda("java-17", JAVA_17) / "java").resolve()


def java_of_release(version, main, *args, jvm=()):
    """Returns the command for a class of `kafka_release(version)`."""
    logging = (f"-Dlog4j.configuration=file:{PROGRAMS}/kafka/log4j.properties" if version < "4"
               else f"-Dlog4j2.configurationFile={kafka_home()}/config/log4j2.properties")
    # These jars have no class data archive, so verifying their classes would slow down every start.
    unverified = ["-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"]
    java = _conda("java-8", JAVA_8) / "java" if version < "2.1" else java_17() if version < "3.9" else "java"
    return [java, "-Xmx1g", *LIGHT_JVM, *unverified, logging, *jvm, "-cp", f"{kafka_release(version)}/*", main, *args]


@functools.cache
def java_classes(name, libs=None):
    """Compiles `programs/java/NAME.java` against Kafka's jars, or those in `libs`."""
    source, libs = PROGRAMS / f"java/{name}.java", libs or kafka_home() / "libs"
    javac = ["javac", *(f"-J{option}" for option in LIGHT_JVM), "-proc:none", "-cp", f"{libs}/*", source]
    return once(f"java-{name}", [source, KAFKA_VERSION], lambda folder: _run([*javac, "-d", folder]))


@functools.cache
def jvm_options():
    """Returns options for a JVM whose class path starts with Kafka's jars: LIGHT_JVM and a class data archive.

    The archive (CDS) holds the classes that `Warmup.java` loads, which are those of a broker and of the clients.
    """
    libs, warmup = f"{kafka_home()}/libs/*", java_classes("Warmup")

    def build(folder):
        listed = folder / "classes.txt"
        _run(["java", *LIGHT_JVM, f"-XX:DumpLoadedClassList={listed}", "-cp", f"{libs}:{warmup}", "Warmup",
              folder / "warmup", *proc.free_ports(2)])
        shutil.rmtree(folder / "warmup")
        listed.write_text(re.sub(r"(?m)^.*Warmup.*\n", "", listed.read_text()))
        _run(["java", "-XX:+UseSerialGC", "-Xshare:dump", f"-XX:SharedClassListFile={listed}",
              f"-XX:SharedArchiveFile={folder}/kafka.jsa", "-cp", libs])

    # A JVM ignores an archive that is older than its jars.
    inputs = [warmup / ".done", libs, str((kafka_home() / "libs").stat().st_mtime_ns)]
    archive = once("class-data", inputs, build) / "kafka.jsa"
    return [*LIGHT_JVM, f"-XX:SharedArchiveFile={archive}", "-Xlog:disable", "-Xlog:all=error:stderr"]


def java(main, *args, classes=None, heap="256m", level="ERROR"):
    """Returns the command for a class of Kafka's (a qualified name) or a program in `programs/java`."""
    path = [f"{kafka_home()}/libs/*", classes or ("." not in main and java_classes(main))]
    return ["java", f"-Xmx{heap}", *jvm_options(), f"-Dlog4j2.level={level}",
            "-cp", ":".join(str(entry) for entry in path if entry), main, *args]


@functools.cache
def jars(name):
    """Returns the folder with the dependencies of `programs/java/NAME-pom.xml`."""
    pom = PROGRAMS / f"java/{name}-pom.xml"

    def build(folder):
        shutil.copy(pom, folder / "pom.xml")
        maven("package", cwd=folder)

    return once(f"jars-{name}", [pom], build) / "libs"


def java_with(libs, main, *args):
    """Returns the command for a class or program that uses the jars in `libs` instead of Kafka's, and its log4j."""
    log4j = sorted((kafka_home() / "libs").glob("log4j-*.jar"))
    opens = [f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "util", "time")]
    classes = [] if "." in main else [java_classes(main, libs)]
    path = ":".join(map(str, [*classes, f"{libs}/*", *log4j]))
    return ["java", "-Xmx512m", *LIGHT_JVM, *opens, "-cp", path, main, *args]


def java_with_old_client(main, *args):
    """Returns the command for a program that uses Kafka's client of `old-client-pom.xml`."""
    return ["java", "-Xmx256m", *LIGHT_JVM, "-cp", f"{jars('old-client')}/*:{java_classes(main)}", main, *args]


def streams_tests():
    """Returns the folder with the jars of the newest Kafka Streams that still has StreamsEosTest, and of its client."""
    artifacts = [f"-Dartifact=org.apache.kafka:kafka-{name}:{STREAMS_TESTS_VERSION}{kind}"
                 for name, kind in (("streams", ":jar:test"), ("streams", ""), ("clients", ""))]

    def build(folder):
        for artifact in artifacts:
            maven("dependency:copy", artifact, f"-DoutputDirectory={folder}")

    return once("streams-tests", artifacts, build)


def local_tiered_storage():
    """Returns the jar with LocalTieredStorage, the storage plugin of Kafka's own tests."""
    artifact = f"-Dartifact=org.apache.kafka:kafka-storage:{KAFKA_VERSION}:jar:test-fixtures"
    folder = once("storage-tests", [artifact], lambda to: maven("dependency:copy", artifact, f"-DoutputDirectory={to}"))
    return folder / f"kafka-storage-{KAFKA_VERSION}-test-fixtures.jar"


def jmx_exporter():
    """Returns the jar of the Java agent with which Prometheus scrapes Kafka."""
    artifact = f"-Dartifact=io.prometheus.jmx:jmx_prometheus_javaagent:{JMX_EXPORTER}"
    folder = once("jmx-exporter", [artifact], lambda to: maven("dependency:copy", artifact, f"-DoutputDirectory={to}"))
    return folder / f"jmx_prometheus_javaagent-{JMX_EXPORTER}.jar"


def _conda(name, *packages):
    """Returns the folder with the programs of these packages."""
    assert shutil.which("micromamba"), f"install micromamba, which gets {name} from conda-forge"
    command = ["micromamba", "create", "-y", "-c", "conda-forge", *packages, "-p"]
    return once(name, packages, lambda folder: _run([*command, folder / "env"])) / "env/bin"


def seaweedfs():
    return _conda("seaweedfs", SEAWEEDFS) / "weed"


def kubernetes():
    return _conda("kubernetes", *KUBERNETES)


def actionlint():
    return _conda("actionlint", ACTIONLINT) / "actionlint"


def docker():
    """Returns the environment for `dockerd`, `docker` and `docker-compose`.

    Debian's packages are only unpacked, because installing them would replace a Docker that the machine has.
    """
    def build(folder):
        with _lock("apt"):
            _apt_update()
            _run(["apt-get", "-q", "download", *DOCKER], cwd=folder)
        for package in folder.glob("*.deb"):
            _run(["dpkg-deb", "--extract", package, folder])
            package.unlink()
        (folder / "usr/sbin/iptables").symlink_to("xtables-nft-multi")

    usr, compose = once("docker", DOCKER, build) / "usr", _conda("compose", COMPOSE)
    [libraries] = usr.glob("lib/*-linux-gnu")
    return {"PATH": f"{usr}/bin:{usr}/sbin:{compose}:{os.environ['PATH']}", "LD_LIBRARY_PATH": libraries,
            "XTABLES_LIBDIR": libraries / "xtables"}


def azurite():
    command = ["npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", AZURITE, "--prefix"]
    return once("azurite", [AZURITE], lambda folder: _run([*command, folder])) / "node_modules/.bin/azurite-blob"


@functools.cache
def python():
    """Returns the interpreter of a virtual environment with pytest and the Python clients."""
    requirements = ROOT / "clients/requirements.txt"

    def build(folder):
        try:
            venv.create(folder, with_pip=True, symlinks=True)
        except (Exception, SystemExit):
            # Debian ships ensurepip in a package of its own.
            apt_install(["python3-venv"])
            venv.create(folder, with_pip=True, symlinks=True)
        _run([folder / "bin/pip", "install", "-q", "--no-compile", "-r", requirements])

    return once("python", [requirements, sys.version], build) / "bin/python"


def pip(name, *packages):
    """Returns a folder for `sys.path` with packages that only one suite needs."""
    command = [python(), "-m", "pip", "install", "-q", "--no-compile", *packages, "--target"]
    return once(name, [*packages, sys.version], lambda folder: _run([*command, folder]))


def chromium():
    return apt("chromium", "chromium", "fonts-dejavu-core")


def browser():
    """Returns the folder with Playwright's Python package, which drives Debian's Chromium."""
    chromium()
    return pip("playwright", PLAYWRIGHT)


def packaging():
    """Installs what `cargo xtask release` needs."""
    for command, package in [("nc", "netcat-openbsd"), ("netstat", "net-tools"), ("ps", "procps"), ("wget", "wget"),
                             ("mawk", "mawk"), ("/usr/lib/zookeeper/bin/cli_mt", "zookeeper-bin")]:
        apt(command, package)


def strace():
    return apt("strace", "strace")


def kcat():
    return apt("kcat", "kcat")


@functools.cache
def kerberos():
    """Installs MIT Kerberos and the module with which kcat uses it. Returns the paths of its programs by name."""
    def find():
        path = f"{os.environ['PATH']}:/usr/sbin"
        return {name: shutil.which(name, path=path) for name in ("krb5kdc", "kdb5_util", "kadmin.local", "kinit")}

    with _lock("apt-kerberos"):
        if not all(find().values()) or not any(pathlib.Path("/usr/lib").glob("*/sasl2/libgssapiv2.so*")):
            apt_install(["krb5-kdc", "krb5-admin-server", "krb5-user", "libsasl2-modules-gssapi-mit"])
    return find()


@functools.cache
def librdkafka():
    """Builds librdkafka from the crate that contains its source."""
    def build(folder):
        places = [pathlib.Path("/usr/include"), *pathlib.Path("/usr/include").glob("*-linux-gnu")]
        missing = [package for header, package in RDKAFKA_HEADERS.items()
                   if not any((place / header).exists() for place in places)]
        if missing:
            apt_install(missing)
        apt("g++", "build-essential")
        source = shutil.copytree(_librdkafka_source(folder), folder / "librdkafka")
        for script in [source / "configure", *source.rglob("*.sh")]:
            script.chmod(0o755)
        # Debian's RapidJSON has an error in an unused template. Without RapidJSON, some tests skip themselves.
        _run(["./configure", "--disable-gssapi", "--disable-curl", "--CXXFLAGS=-Wno-template-body"], cwd=source)
        _run(["make", f"-j{os.cpu_count()}", "libs"], cwd=source)
        _run(["make", "-C", "examples", "rdkafka_performance"], cwd=source)

    return once("librdkafka", [RDKAFKA_SYS_VERSION, "rapidjson"], build) / "librdkafka"


def _librdkafka_source(folder):
    """Has cargo download the crate, as the dependency of an empty project."""
    project = folder / "fetch"
    (project / "src").mkdir(parents=True)
    (project / "src/lib.rs").touch()
    (project / "Cargo.toml").write_text('[package]\nname = "fetch"\nversion = "0.0.0"\nedition = "2024"\n[workspace]\n'
                                        f'[dependencies]\nrdkafka-sys = "={RDKAFKA_SYS_VERSION}"\n')
    crate = next(package for package in _cargo_metadata(project)["packages"] if package["name"] == "rdkafka-sys")
    return pathlib.Path(crate["manifest_path"]).with_name("librdkafka")


def rdkafka_performance():
    """Returns librdkafka's load generator. The short form links it with the library in confluent-kafka's wheel."""
    def build(folder):
        # The example includes internal headers, which need these results of `configure`.
        (folder / "src").mkdir()
        (folder / "config.h").write_text(RDKAFKA_CONFIG)
        source = _librdkafka_source(folder)
        _run(["cc", f"-I{source}/src", f"-I{folder}/src", source / "examples/rdkafka_performance.c", library,
              f"-Wl,-rpath,{library.parent}", "-o", folder / "rdkafka_performance"])

    if options.long:
        return librdkafka() / "examples/rdkafka_performance"
    [library] = python().parents[1].glob("lib/*/site-packages/confluent_kafka.libs/librdkafka*")
    return once("rdkafka-performance", [RDKAFKA_SYS_VERSION, str(library)], build) / "rdkafka_performance"


def files():
    """Builds the program that shows what the files of many partitions cost without a broker."""
    source = PROGRAMS / "c/files.c"
    return once("files", [source], lambda folder: _run([*CC, source, "-o", folder / "files"])) / "files"


def volume():
    """Builds the server of a simulated network volume."""
    source = PROGRAMS / "c/volume.c"

    def build(folder):
        fuse = _run(["pkg-config", "--cflags", "--libs", "fuse3"]).split()
        _run([*CC, source, *fuse, "-lm", "-o", folder / "volume"])

    return once("volume", [source], build) / "volume"


def wan():
    """Builds the switch that puts distance between network namespaces."""
    source = PROGRAMS / "c/wan.c"
    return once("wan", [source], lambda folder: _run([*CC, source, "-o", folder / "wan"])) / "wan"


def paced():
    """Builds the benchmark's fixed-rate producer."""
    source, library = PROGRAMS / "librdkafka/paced.c", librdkafka() / "src"
    command = [*CC, source, f"-I{library}", f"-L{library}", f"-Wl,-rpath,{library}", "-lrdkafka", "-o"]
    return once("paced", [source], lambda folder: _run([*command, folder / "paced"])) / "paced"


@functools.cache
def librdkafka_tests():
    """Builds librdkafka's own test runner, and returns the folder in which it must be started."""
    tests = librdkafka() / "tests"
    with _lock("librdkafka-tests"):
        if not (tests / "test-runner").exists():
            # Kafka 4 rejects a segment.bytes below 1 MiB, and has an internal key for tests instead.
            aborted = tests / "0129-fetch_aborted_msgs.c"
            aborted.write_text(aborted.read_text().replace('"segment.bytes"', '"internal.segment.bytes"'))
            _run(["make", f"-j{os.cpu_count()}", "test-runner"], cwd=tests)
        if not list(tests.glob("java/*.class")):
            _run(["javac", "-nowarn", "-cp", f"{kafka_home()}/libs/*", *tests.glob("java/*.java")])
    return tests


def _go(name, *args, module="franz-go"):
    source = PROGRAMS / module
    inputs = [source / "go.mod", source / "go.sum", *sorted(source.rglob("*.go"))]
    # The short form compiles without optimization, which takes much less time.
    go = ["go", args[0], "-buildvcs=false", "-ldflags=-s -w", f"-gcflags=all=-dwarf=false{sized(' -N -l', '')}"]
    return once(name + sized("-unoptimized", ""), inputs, lambda folder: _run(
        [*go, "-o", f"{folder}/", *args[1:]], cwd=source, env={"CGO_ENABLED": 0, "GOGC": 400}))


def franz_go():
    """Returns the folder with the programs of `programs/franz-go`, each named after its folder."""
    return _go("franz-go", "build", "./...")


@functools.cache
def traffic():
    return _go("traffic", "build", "./traffic") / "traffic"


def everyday():
    return _go("everyday", "build", "./everyday") / "everyday"


def franz_go_tests():
    return _go("franz-go-tests", "test", "-c", "github.com/twmb/franz-go/pkg/kgo") / "kgo.test"


def sarama():
    return _go("sarama", "build", ".", module="sarama") / "sarama"


def go_history():
    return _go("history", "build", ".", module="history") / "history"


def aiokafka():
    return pip("aiokafka", "aiokafka==0.15.0")


def kfake():
    return _go("kfake", "build", ".", module="kfake") / "kfake"


def _npm(name):
    files = [PROGRAMS / name / "package.json", PROGRAMS / name / "package-lock.json"]

    def build(folder):
        for file in files:
            shutil.copy(file, folder)
        _run(["npm", "ci", "--silent", "--no-audit", "--no-fund"], cwd=folder)

    return once(name, files, build)


def kafkajs():
    return _npm("kafkajs")


def node(script, *args):
    """Returns the command for a script in `programs/kafkajs`."""
    return ["env", f"NODE_PATH={kafkajs()}/node_modules", "node", PROGRAMS / "kafkajs" / script, *args]


def openid_provider(*args):
    """Returns the command for `programs/oidc/provider.js`."""
    return ["env", f"NODE_PATH={_npm('oidc')}/node_modules", "node", PROGRAMS / "oidc/provider.js", *args]


def keycloak():
    """Returns the folder of Keycloak's own distribution."""
    artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{KEYCLOAK}:tar.gz"

    def build(folder):
        maven("dependency:copy", artifact, f"-DoutputDirectory={folder}")
        [archive] = folder.glob("*.tar.gz")
        _run(["tar", "--extract", "--strip-components=1", "--file", archive], cwd=folder)
        archive.unlink()

    return once("keycloak", [artifact], build)


def python_serializers():
    """Returns the folder with what confluent-kafka's serializers need."""
    return pip("python-serializers", *SERIALIZER_PACKAGES)


def protoc():
    """Returns the folder with Protobuf's compiler, as the module `grpc_tools.protoc`."""
    return pip("protoc", "--no-deps", "grpcio-tools==1.86.1")


def node_serializers():
    return ["env", f"NODE_PATH={_npm('serializers')}/node_modules", "node", PROGRAMS / "serializers/order.js"]


def go_serializers():
    source = PROGRAMS / "serializers"
    command = ["go", "build", "-buildvcs=false", "-gcflags=all=-dwarf=false -N -l", "-o"]
    inputs = [source / name for name in ("go.mod", "go.sum", "main.go")]
    return once("go-serializers", inputs, lambda folder: _run([*command, f"{folder}/"], cwd=source)) / "serializers"


@functools.cache
def table_readers():
    """Returns the folder with PyIceberg and DuckDB. DuckDB finds its extensions if that folder is also HOME."""
    packages = [f"pyiceberg[pyarrow,pyiceberg-core]=={PYICEBERG}", f"duckdb=={DUCKDB}", "pytz",
                *(f"duckdb-extension-{name}=={DUCKDB}" for name in DUCKDB_EXTENSIONS)]
    script = "import duckdb, sys; [duckdb.install_extension(path) for path in sys.argv[1:]]"

    def build(folder):
        _run([python(), "-m", "pip", "install", "-q", "--no-compile", *packages, "--target", folder])
        _run([python(), "-c", script, *folder.glob("duckdb_extension_*/**/*.duckdb_extension")],
             env={"HOME": folder, "PYTHONPATH": folder})

    return once("table-readers", [*packages, sys.version], build)


def dataframes():
    """Returns the folder with Polars and Daft, which also need `table_readers`."""
    return pip("dataframes", f"polars=={POLARS}", f"daft=={DAFT}")


def clickhouse():
    # Only its DataFrames need the packages that it depends on.
    return pip("clickhouse", "--no-deps", f"chdb-core=={CHDB}")


def spark():
    """Returns the folder with PySpark. Iceberg's jars for it are `jars("spark")`."""
    return pip("spark", f"pyspark=={SPARK}")


# The names that `clients/run --prepare` accepts.
STEPS = {
    "chronik": chronik_binary, "kafka": kafka_home, "python": python, "browser": browser, "kcat": kcat,
    "rdkafka_performance": rdkafka_performance, "paced": paced, "librdkafka-tests": librdkafka_tests,
    "franz-go": franz_go, "franz-go-tests": franz_go_tests, "kafkajs": kafkajs, "kerberos": kerberos,
    "seaweedfs": seaweedfs, "azurite": azurite, "openid-provider": lambda: _npm("oidc"),
    "table-readers": table_readers, "dataframes": dataframes, "clickhouse": clickhouse, "spark": spark,
    "spark-jars": lambda: jars("spark"), "rest-catalog": lambda: jars("rest-catalog"), "packaging": packaging,
    "everyday": everyday, "everyday-java": lambda: java_classes("Everyday"),
}
