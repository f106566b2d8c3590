"""A real control plane, etcd, kube-apiserver and kube-controller-manager, in a network namespace of its own."""

import contextlib
import http.client
import json
import os
import ssl

from harness import install, namespaces, proc

# The bridge that pods are attached to. The API server listens on it too.
PREFIX, HOST, PORT, TOKEN = "10.244.0", "10.244.0.1", 6443, "administrator"
CONTROLLERS = ["statefulset", "job", "disruption", "garbagecollector", "serviceaccount", "root-ca-cert-publisher",
               "pvc-protection"]
ZONE, MACHINES = "topology.kubernetes.io/zone", ["a", "b", "c"]
# As on GKE, a pod may have one of Kubernetes' own priority classes only if its namespace has a quota for that class
# (github.com/open-policy-agent/gatekeeper/issues/1120).
ADMISSION = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [{
    "name": "ResourceQuota", "configuration": {
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "ResourceQuotaConfiguration",
        "limitedResources": [{"resource": "pods", "matchScopes": [{
            "scopeName": "PriorityClass", "operator": "In",
            "values": ["system-node-critical", "system-cluster-critical"]}]}]}}]}


@contextlib.contextmanager
def own_network():
    """Moves this thread, and the threads and processes that it starts, into a new network namespace."""
    with namespaces.created():
        proc.run([install.apt("ip", "iproute2"), "-batch", "-"], stdin="link set lo up\n"
                 f"link add pods type bridge\naddr add {HOST}/24 dev pods\n"
                 "link set pods address 02:00:00:00:00:01 up\n")
        yield


def certificate(folder, name, subject, *hosts, ca="ca"):
    """Writes NAME.key and NAME.crt. The certificate is a CA's if `ca` is None."""
    issuer = (["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", "basicConstraints=CA:FALSE"] if ca
              else ["-addext", "keyUsage=critical,keyCertSign"])
    names = ["-addext", f"subjectAltName={','.join(hosts)}"] if hosts else []
    proc.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc",
              "-subj", subject, "-keyout", f"{name}.key", "-out", f"{name}.crt", *issuer, *names], cwd=folder)


class ControlPlane:
    """It has no scheduler and no kubelet: see `kubelet.py`."""

    def __init__(self, servers):
        self.bin, self.folder = install.kubernetes(), servers.directory / "control-plane"
        self.folder.mkdir()
        certificate(self.folder, "ca", "/CN=kubernetes", ca=None)
        certificate(self.folder, "api", "/CN=api", f"IP:{HOST}")
        (self.folder / "tokens").write_text(f"{TOKEN},admin,admin,system:masters\n")
        (self.folder / "admission.json").write_text(json.dumps(ADMISSION))
        ca, key, config = self.folder / "ca.crt", self.folder / "api.key", self.folder / "kubeconfig"
        config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://{HOST}:{PORT}",
                                                      "certificate-authority": str(ca)}}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        self.tls = ssl.create_default_context(cafile=ca)
        self.env = {"KUBECONFIG": config, "HOME": self.folder, "PATH": f"{self.bin}:{os.environ['PATH']}"}

        servers.program("etcd", [self.bin / "etcd", "--data-dir", self.folder / "etcd"])
        api = servers.program("kube-apiserver", [
            self.bin / "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={HOST}",
            f"--advertise-address={HOST}", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/24",
            "--tls-cert-file=api.crt", f"--tls-private-key-file={key}", "--token-auth-file=tokens",
            f"--admission-control-config-file={self.folder / 'admission.json'}",
            "--authorization-mode=RBAC", "--service-account-issuer=test", "--service-account-key-file=api.crt",
            f"--service-account-signing-key-file={key}", "--enable-priority-and-fairness=false"], cwd=self.folder)

        def is_ready():
            with contextlib.suppress(OSError):
                return self.send("GET", "/readyz")[0] == 200

        api.wait_until("the API server is ready", is_ready, every=0.2)
        manager = servers.program("kube-controller-manager", [
            self.bin / "kube-controller-manager", f"--kubeconfig={config}", f"--controllers={','.join(CONTROLLERS)}",
            f"--root-ca-file={ca}", "--leader-elect=false", "--secure-port=0"])
        for name in MACHINES:
            self.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": {ZONE: f"zone-{name}"}}})
        manager.wait_until("the controllers run", lambda: self.find("default", "serviceaccounts/default"))

    def send(self, method, path, body=None):
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        with contextlib.closing(http.client.HTTPSConnection(HOST, PORT, context=self.tls, timeout=60)) as connection:
            connection.request(method, path, body and json.dumps(body),
                               {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind})
            response = connection.getresponse()
            return response.status, response.read()

    def call(self, method, path, body=None):
        status, answer = self.send(method, path, body)
        assert status < 300, f"{method} {path}: {answer}"
        return json.loads(answer)

    def find(self, namespace, path):
        """Returns an object of the core API, or None."""
        status, answer = self.send("GET", f"/api/v1/namespaces/{namespace}/{path}")
        return json.loads(answer) if status == 200 else None

    def shell(self, script, **process):
        """Runs commands with kubectl and helm on the path, in the root of the repository."""
        return proc.run(["bash", "-euo", "pipefail", "-c", script], **{"env": self.env, "cwd": install.ROOT, **process})
