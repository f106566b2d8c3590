"""The Helm chart, on a real control plane with a stand-in for the kubelets.

The commands and values are those of docs/operate/kubernetes.md. The short form has the API server check the
examples, and installs one cluster. The long form takes one through its operations, and adds TLS and other shapes.
Only the test of a rolling upgrade has the DNS lag of a real cluster, and the chart's default delay.
"""

import base64
import concurrent.futures
import io
import json
import os
import re
import signal
import socket
import ssl
import tarfile
import time

import pytest

from harness import install, proc
from harness.asserts import assert_contains
from harness.options import sized
from kubernetes import chart_values
from kubernetes.control_plane import certificate
from kubernetes.kubelet import ASSIGNED_ID

pytestmark = [pytest.mark.alone, pytest.mark.chronik_only, pytest.mark.root]
CHART = install.ROOT / "deploy/helm/chronik"
GUIDE = (install.ROOT / "docs/operate/kubernetes.md").read_text()
VALUES = dict(re.findall(r"(?s)```yaml\n# (\S+\.yaml)\n(.*?)```", GUIDE))
TEMPLATE = f"helm template kafka {CHART} --kube-version 1.34 -f image.yaml"
INSTALL = f"helm install kafka {CHART} -f image.yaml"
PODS = ["kafka-0", "kafka-1", "kafka-2"]
STUBS = {"cert-manager.io": ["Certificate"], "monitoring.coreos.com": ["ServiceMonitor", "PrometheusRule"]}


class Release:
    """The release `kafka` in a namespace of its own."""

    def __init__(self, servers, kubelet, namespace):
        self.plane, self.kubelet, self.namespace, self.folder = kubelet.plane, kubelet, namespace, servers.directory
        self.bootstrap = f"kafka.{namespace}.svc.cluster.local:9092"
        (self.folder / "deploy").symlink_to(install.ROOT / "deploy")
        for name, text in VALUES.items():
            (self.folder / name).write_text(text)
        self.set_dns(lag=sized(0.2, 1), values="joinDelaySeconds: 2")
        self.run(f"kubectl create namespace {namespace} && kubectl config set-context test --namespace {namespace}")
        servers.defer(self.remove)

    def set_dns(self, lag, values=""):
        """Sets how many seconds late the pods see each other's addresses, and adds values to the installation."""
        self.kubelet.dns_lag = lag
        (self.folder / "image.yaml").write_text(f"{VALUES['image.yaml']}{values}\n")

    def remove(self):
        self.run("helm uninstall kafka --no-hooks --ignore-not-found")
        self.run("kubectl delete pods,jobs --all --force --wait=false")
        self.wait("no pod is left", lambda: not self.plane.find(self.namespace, "pods")["items"])

    def run(self, script, **process):
        return self.plane.shell(script, cwd=self.folder, **process)

    def follow(self, words, **process):
        """Runs the one line of the guide that has these words."""
        [line] = {line.partition("  #")[0].strip() for line in GUIDE.splitlines()
                  if words in line and line.startswith(("helm ", "kubectl "))}
        if inside := re.fullmatch(r"kubectl exec (\S+) -- (.*)", line):
            return self.kubelet.pod(inside[1]).exec(*inside[2].split(), **process)
        return self.run(line, **process)

    def wait(self, what, condition):
        def attempt():
            self.kubelet.check()
            return condition()

        return proc.wait_until(what, attempt, every=0.2, timeout=proc.DEADLINE)

    def chronik(self, *args, pod="kafka-0", **process):
        return self.kubelet.pod(pod).exec("/chronik", *args, **process)

    def status(self):
        return json.loads(proc.eventually(lambda: self.chronik("cluster", "status", "-o", "json")))

    def settled(self, brokers, voters=3):
        """Waits for the rollout, and returns the status of the healthy cluster."""
        self.run("kubectl get statefulsets -o name | xargs -n1 kubectl rollout status --timeout=240s")

        def has_members():
            status = self.status()
            members = [member for member in status["quorum"]["members"] if member["role"] != "observer"]
            return len(members) == voters and len(status["brokers"]) == brokers and status

        return self.wait(f"{brokers} brokers and {voters} voters", has_members)

    def resized(self, brokers):
        self.run("kubectl wait --for=condition=complete --timeout=240s jobs --all")
        status = self.settled(brokers)
        assert {id_ for one in status["partitions"] for id_ in one["replicas"]} == set(range(brokers))

    def replaced(self, action, *names):
        """Calls `action`, and waits until these pods have ready successors."""
        before = [self.kubelet.pod(name) for name in names]
        action()
        self.wait(f"{names} are replaced", lambda: all(
            (now := self.kubelet.pod(pod.name)) is not pod and now.is_ready for pod in before))

    def evict(self, name):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return self.plane.send("POST", f"/api/v1/namespaces/{self.namespace}/pods/{name}/eviction", eviction)[0]


@pytest.fixture
def release(servers, kubelet, request):
    return Release(servers, kubelet, re.sub(r"[\W_]+", "-", request.node.name)[5:25].strip("-"))


def test_generated_files_are_current(plane):
    defaults = plane.shell(f"mkdir -p chart/templates && cp {CHART}/{{Chart,values}}.yaml chart"
                           " && echo '{{ toJson .Values }}' > chart/templates/values.yaml"
                           " && helm template chart --kube-version 1.34", cwd=plane.folder)
    texts = chart_values.generate((CHART / "values.yaml").read_text(), json.loads(defaults[defaults.index("{"):]))
    for path, text in zip([CHART / "values.schema.json", install.ROOT / "docs/reference/helm-values.md"], texts):
        if os.environ.get("UPDATE_EXPECT"):
            path.write_text(text)
        assert path.read_text() == text, "run this with UPDATE_EXPECT=1"


def test_examples_are_accepted(release):
    for group, kinds in STUBS.items():
        for kind in kinds:
            schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
            release.plane.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
                "metadata": {"name": f"{kind.lower()}s.{group}"},
                "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                         "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}})
    release.run("kubectl wait --for=condition=established crd --all")
    for name in VALUES:
        release.run(f"helm lint --strict {CHART} -f image.yaml -f {name} && {TEMPLATE} -f {name}"
                    " | kubectl apply --dry-run=server --validate=strict -f -")


def test_values_that_are_not_safe_or_would_be_changed_are_refused(release):
    ingress = "ingress: {enabled: true, tls: false}, console: {hosts: [a], networks: [b]}"
    for values, words in [
            ("replica: 5", "replica"), ("image: {repository: ''}", "image.repository is empty"),
            ("external: {type: NodePort}", "allowOutsideWithoutAuth"), (ingress, "allowOutsideWithoutAuth"),
            ("auth: {enabled: true}", "allowPasswordsWithoutTls"),
            (f"auth: {{enabled: true}}, tls: {{enabled: true}}, {ingress}", "allowPasswordsWithoutTls"),
            ("config: {ssl.key.password: guess}", "has a secret"),
            ("config: {chronik.tables.catalog.credential: 'id:guess'}", "has a secret"),
            ("config: {chronik.tables.catalog.url: 'https://id:guess@catalog'}", "has a secret"),
            ("""config: {sasl.jaas.config: 'Plain required user_a="guess";'}""", "has a secret"),
            ("audit: {reads: [salaries]}", "audit.reads needs"),
            ("joinDelaySeconds: 300", "joinDelaySeconds (300 s) must be shorter than stopWaitSeconds (300 s)"),
            ("config: {chronik.join.delay.ms: 600000}", "in config (600 s) must be shorter than stopWaitSeconds"),
            ("joinDelaySeconds: 3000000, stopWaitSeconds: 0", "joinDelaySeconds is out of range"),
            ("racks: {enabled: true}, config: {broker.rack: a}", "config has broker.rack"),
            ("racks: {enabled: true, networks: [a]}, config: {chronik.client.racks: b}", "racks.networks sets"),
            ("config: {log.retention.ms: 9007199254740993}", "put it in quotes"),
            ("config: {log: {retention: {hours: 1}}}", "is a mapping")]:
        assert words in release.run(f"{TEMPLATE} -f -", stdin=f"{{{values}}}", expect="failure"), values


def test_pods_tell_nothing_about_a_password(release):
    first, second = (release.run(f"{TEMPLATE} -s templates/nodes.yaml --set auth.enabled=true,auth.adminPassword={word}"
                                 " --set insecure.allowPasswordsWithoutTls=true") for word in ("one", "two"))
    assert first == second


@pytest.mark.long
def test_join_delay_has_its_default_even_if_the_reused_values_lack_it(release):
    release.set_dns(lag=0)
    for option, ms in ("", 35_000), ("--set joinDelaySeconds=null", 35_000), ("--set joinDelaySeconds=0", 0):
        assert f"--set=chronik.join.delay.ms={ms}\n" in release.run(f"{TEMPLATE} -s templates/nodes.yaml {option}")


def test_join_delay_is_set_once_and_config_overrides_it(release):
    for values, ms in [("config: {chronik.join.delay.ms: 60000}", "60000"),
                       ("joinDelaySeconds: 600, stopWaitSeconds: 900", "600000"),
                       ("joinDelaySeconds: 35, stopWaitSeconds: 0", "35000")]:
        rendered = release.run(f"{TEMPLATE} -f -", stdin=f"{{{values}}}")
        assert set(re.findall(r"chronik\.join\.delay\.ms=(\d+)", rendered)) == {ms}, values


def test_a_cluster_with_logins_has_an_audit_log(release):
    rendered = release.run(f"{TEMPLATE} -f secure.yaml -f -", stdin="audit: {reads: [salaries, 'pay*']}")
    assert "chronik.audit.log=stderr" in rendered and "chronik.audit.reads=salaries,pay*" in rendered


def test_rules_read_only_their_release(release):
    rendered = release.run(f"{TEMPLATE} -s templates/monitoring.yaml --set metrics.rules=true")
    rules = json.loads(rendered.partition("\nspec: ")[2])
    (release.folder / "rules.json").write_text(json.dumps(rules))
    proc.run([install.apt("promtool", "prometheus"), "check", "rules", release.folder / "rules.json"])
    for rule in (rule for group in rules["groups"] for rule in group["rules"]):
        selectors = re.findall(r"\b(?:up|chronik_\w+)\b(.*?job=\S+?\"|)", rule["expr"])
        assert set(selectors) == {f'{{namespace="{release.namespace}",job="chronik-kafka"'}, rule


def test_chart_is_a_dependency_with_a_condition(release):
    (shop := release.folder / "shop").mkdir()
    (shop / "Chart.yaml").write_text(json.dumps({
        "apiVersion": "v2", "name": "shop", "version": "1.0.0",
        "dependencies": [{"name": "chronik", "version": "*", "condition": "chronik.enabled"}]}))
    (shop / "values.yaml").write_text("chronik: {image: {repository: a}, podSecurityContext: {runAsUser: null}}")
    template = "helm template shop shop --kube-version 1.34 --set chronik.enabled"
    rendered = release.run(f"mkdir shop/charts && cp -r {CHART} shop/charts && {template}=true")
    assert "name: shop-chronik\n" in rendered and "runAsGroup" in rendered and "runAsUser" not in rendered
    assert "kind:" not in release.run(f"{template}=false")


def install_as_in_the_guide(release):
    release.follow("helm install")
    release.follow("rollout status")
    proc.eventually(lambda: release.follow("cluster status"))
    release.settled(3)
    release.follow("-f topics.yaml")
    assert "node 1 can be stopped" in proc.eventually(lambda: release.follow("can-stop 1"))


def test_an_installed_cluster_serves_clients(release, load):
    install_as_in_the_guide(release)
    load(release.bootstrap).finish("installation")


@pytest.mark.long
@pytest.mark.timed
def test_a_rolling_upgrade_waits_for_the_dns(release, kubelet, load):
    release.set_dns(lag=30)
    install_as_in_the_guide(release)
    before = [kubelet.pod(name) for name in PODS]
    assert not any("stays fenced" in pod.program.output() for pod in before), "a first install is not delayed"
    clients, old_address = load(release.bootstrap), before[2].address

    def has_successor(pod):
        return (successor := kubelet.pod(pod.name)) is not pod and successor.address and successor

    began = time.monotonic()
    # Helm returns only when its hook has finished, which may be after the lag.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        upgrade = pool.submit(release.follow, "retention")
        new_address = release.wait("the last pod is replaced", lambda: has_successor(before[2])).address
        known = before[0].hosts.read_text()
        upgrade.result()
    assert f"{old_address} kafka-2." in known and f"{new_address} kafka-2." not in known
    for pod in reversed(before):
        release.wait(f"{pod.name} is ready", lambda: (successor := has_successor(pod)) and successor.is_ready)
    print(f"\nthe rolling upgrade took {time.monotonic() - began:.0f} s", end="")
    release.wait("the leaderships are back", lambda: all(
        one["leader"] == one["replicas"][0] for one in release.status()["partitions"]))
    assert clients.survived("rolling upgrade") <= 2
    clients.finish("afterwards")
    for pod in (*before, *map(kubelet.pod, PODS)):
        assert pod.liveness.successes and not pod.restarts, pod.folder


@pytest.mark.long
def test_a_cluster_lives_through_its_operations(release, kubelet, load):
    install_as_in_the_guide(release)
    clients = load(release.bootstrap)

    release.replaced(lambda: release.follow("retention"), *PODS)
    assert "log.retention.hours" in release.chronik("config", "describe", "2")
    release.wait("the leaderships are back", lambda: all(
        one["leader"] == one["replicas"][0] for one in release.status()["partitions"]))
    clients.survived("rolling upgrade")

    # While one broker hangs, no other may go.
    release.settled(3)
    stuck = kubelet.pod("kafka-2")
    stuck.program.process.send_signal(signal.SIGSTOP)
    release.wait("it is not ready", lambda: not stuck.is_ready)
    release.run("kubectl wait --for=jsonpath={.status.disruptionsAllowed}=0 pdb/kafka --timeout=120s")
    assert release.evict("kafka-1") == 429
    release.wait("the page says why", lambda: "wait for voter 2" in kubelet.pod("kafka-1").get("/can-stop")[1])
    # A deletion ignores the budget, so the pod's hook waits.
    leaving = kubelet.pod("kafka-1")
    release.run("kubectl delete pod kafka-1 --wait=false")
    hook = leaving.folder / "preStop.log"
    release.wait("the hook waits", lambda: hook.exists() and "wait for broker 2" in hook.read_text())
    release.replaced(lambda: stuck.program.process.send_signal(signal.SIGCONT), "kafka-1")
    assert "node 1 can be stopped" in hook.read_text()
    release.settled(3)
    clients.survived("a hanging broker")

    release.follow("replicas=5")
    release.resized(5)
    release.follow("replicas=3")
    release.resized(3)
    clients.survived("3 to 5 to 3 brokers")
    assert "cannot shrink" in release.run(f"helm upgrade kafka {CHART} --reuse-values --set replicas=2",
                                          expect="failure")

    # The first pod is the one that began the cluster.
    release.replaced(lambda: release.follow("delete pvc"), "kafka-0")
    assert "forms a new cluster" not in kubelet.pod("kafka-0").program.output()
    release.settled(3)
    clients.survived("a volume lost")

    # Without --now, their hooks would make the pods take turns.
    release.replaced(lambda: release.run("kubectl delete pod kafka-{0,1,2} --now --wait=false"), *PODS)
    release.settled(3)
    clients.finish("all pods deleted")

    packed = kubelet.pod("kafka-0").exec("/chronik", "debug", "bundle", "/var/lib/chronik/data-0/report.tar.gz")
    assert "could not be collected" in packed, "pods are not in console.networks, so they get no logs"
    with tarfile.open(kubelet.pod("kafka-0").volumes["data-0"] / "report.tar.gz") as archive:
        assert b"chronik_" in archive.extractfile("chronik-debug/node-2/metrics.txt").read()
    assert [pod.folder for pod in kubelet.pods.values() if pod.restarts] == []


@pytest.mark.long
def test_a_lost_quorum_is_recovered_in_the_pods(release):
    def switch(value, then=""):
        release.follow(f"maintenance={value}")
        release.run(then)
        release.replaced(lambda: release.follow("delete pods --selector"), *PODS)

    install_as_in_the_guide(release)
    release.chronik("produce", "orders", stdin="coffee\n")
    switch("true", then="kubectl delete pvc data-0-kafka-{0,1} --wait=false")
    assert_contains(release.follow("recover-quorum --config"), "brokers 0,1,2")
    release.follow("recover-quorum --execute")
    assert_contains(release.follow("recover-quorum --rejoin"), "has no metadata")
    release.chronik("cluster", "recover-quorum", "--rejoin", "--execute",
                    "--config=/etc/chronik/config/node-1.properties", pod="kafka-1")
    switch("false")
    release.settled(3)
    release.chronik("cluster", "review-recovery", "--confirm")
    assert_contains(release.chronik("consume", "orders"), "coffee")


@pytest.mark.long
@pytest.mark.timed
def test_a_cluster_on_a_platform_grows_its_volumes_and_is_uninstalled(release, kubelet, load):
    release.plane.call("POST", "/apis/storage.k8s.io/v1/storageclasses", {
        "metadata": {"name": "growing"}, "provisioner": "stand-in", "allowVolumeExpansion": True})
    odd = " a\\b\tü $(HOME) #\r\n= "
    config = {"log.retention.bytes": 2**63 - 1, "log.segment.bytes": 10**9, "log.cleanup.policy": ["compact", "delete"],
              "log.cleaner.min.cleanable.ratio": 0.25, "broker.rack": odd}
    (release.folder / "odd.yaml").write_text(json.dumps({"config": config, "topics": [
        {"name": "orders", "partitions": 6, "config": {"retention.ms": 2**63 - 1, "cleanup.policy": ["delete"]}},
        {"name": "copies", "partitions": 6, "config": {"cleanup.policy": "delete"}}]}))
    release.run("kubectl create secret generic tokens --from-literal=key=secret")
    release.follow("create priorityclass")
    release.run(f"{INSTALL} -f platform.yaml -f odd.yaml --set storage.className=growing,stopWaitSeconds=10")
    # A node trims its values, as Kafka does.
    assert release.settled(3)["brokers"][0]["rack"].strip() == odd.strip()
    pods = [kubelet.pod(name) for name in PODS]
    assert pods[0].latest["metadata"]["labels"].items() >= {"team": "payments", "cost-center": "4711"}.items()
    assert (pods[0].volumes["data-0"] / "log").stat().st_uid == ASSIGNED_ID
    assert_contains(release.chronik("config", "describe", "0"), str(2**63 - 1), "1000000000", "compact,delete", "0.25")
    assert str(2**63 - 1) in release.chronik("topic", "describe", "orders", "-o", "json")

    def sizes():
        return {int(re.search(r"chronik_log_dir_total_bytes{.*} (\d+)", pod.get("/metrics")[1])[1]) for pod in pods}

    clients = load(release.bootstrap)
    assert sizes() == {10 << 30}
    assert "--cascade=orphan" in release.follow("storage.size=20Gi", expect="failure")
    for words in "patch pvc", "wait pvc", "--cascade=orphan", "storage.size=20Gi":
        release.follow(words)
    release.settled(3)
    release.wait("the brokers have the space", lambda: sizes() == {20 << 30})
    clients.finish("volumes grown")
    assert all(kubelet.pod(pod.name) is pod and not (pod.restarts or pod.is_terminating) for pod in pods)

    began = time.monotonic()
    release.follow("helm uninstall")
    release.wait("the nodes have ended", lambda: not any(pod.program.alive for pod in pods))
    print(f"\nuninstalled in {time.monotonic() - began:.0f} s")
    assert time.monotonic() - began < 60
    assert [pod.program.process.returncode for pod in pods] == [0, 0, 0]


@pytest.mark.long
def test_secured_cluster_renews_its_certificate(release, kubelet, load):
    def issue():
        hosts = [f"DNS:{name}.{release.namespace}.svc.cluster.local" for name in ("kafka", "*.kafka-nodes")]
        certificate(release.folder, "tls", "/CN=kafka", *hosts)
        release.run("kubectl create secret generic kafka-tls --from-file=tls.key --from-file=tls.crt --from-file=ca.crt"
                    " --dry-run=client -o json | kubectl apply -f -")
        return ssl.PEM_cert_to_DER_cert((release.folder / "tls.crt").read_text())

    def served(pod):
        with socket.create_connection((pod.address, 9092)) as plain, ssl._create_unverified_context().wrap_socket(
                plain) as secured:
            return secured.getpeercert(binary_form=True)

    certificate(release.folder, "ca", "/CN=ca", ca=None)
    issue()
    release.follow("create secret generic alice")
    release.run(f"{INSTALL} -f secure.yaml -f topics.yaml -f racks.yaml --set storage.volumes=2"
                " --set registry.enabled=true --set 'console.networks={10.0.0.0/8},metrics.networks={10.0.0.0/8}'")
    assert [broker["rack"] for broker in release.settled(3)["brokers"]] == ["zone-a", "zone-b", "zone-c"]
    password = base64.b64decode(release.plane.find(release.namespace, "secrets/alice")["data"]["password"]).decode()
    clients = load(release.bootstrap, alice=(password, release.folder / "ca.crt"))
    pods, renewed = [kubelet.pod(name) for name in PODS], issue()
    release.wait("the new certificate is served", lambda: all(served(pod) == renewed for pod in pods))
    release.run(f"helm upgrade kafka {CHART} --reuse-values")
    job = [pod for pod in kubelet.pods.values() if pod.name.startswith("kafka-apply")][-1]
    assert job.program.output().strip() == "nothing to change"
    assert all(pod.program.alive and not pod.restarts for pod in pods)
    assert "no subjects" in release.chronik("schema", "list")
    clients.finish("certificate renewed")

    release.chronik("debug", "bundle", "/var/lib/chronik/data-0/report.tar.gz")
    with tarfile.open(fileobj=io.BytesIO((pods[0].volumes["data-0"] / "report.tar.gz").read_bytes())) as archive:
        files = {member.name: archive.extractfile(member).read() for member in archive}
    assert files["chronik-debug/missing.txt"] == b"" and b"ready" in files["chronik-debug/node-2/log.txt"]
    for secret in ("password", "node-password"):
        assert not any((pods[0].volumes["admin"] / secret).read_bytes() in content for content in files.values())


@pytest.mark.long
@pytest.mark.parametrize(("name", "brokers", "voters"), [("one", 1, 1), ("separate", 4, 3)])
def test_shape(release, load, name, brokers, voters):
    release.run(f"{INSTALL} -f {name}.yaml -f topics.yaml")
    release.settled(brokers, voters)
    clients = load(release.bootstrap)
    release.follow("retention")
    release.settled(brokers, voters)
    clients.finish(f"{name}.yaml, upgraded")
