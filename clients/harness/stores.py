"""Object stores on the loopback, and a proxy that makes one slow or takes it away."""

import base64
import contextlib
import email.utils
import hmac
import json
import socket
import threading
import time
import urllib.parse
import urllib.request

from . import install, proc

AIVEN = {"remote.log.storage.system.enable": "true",
         "remote.log.storage.manager.class.name": "io.aiven.kafka.tieredstorage.RemoteStorageManager",
         "remote.log.metadata.manager.listener.name": "PLAINTEXT", "rsm.config.chunk.size": 4 << 20}
BACKENDS = "io.aiven.kafka.tieredstorage.storage"


def _http(method, url, headers=None):
    request = urllib.request.Request(url, method=method, headers=headers or {})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
        return response.read()


class SeaweedFs:
    """An S3 server with the bucket `tier`, which checks signatures.

    Given a PEM file with a key and its certificates, it also serves HTTPS on `tls_port`. Its KMS creates each key
    that a request names.
    """

    KEY, SECRET = "chronik", "not-a-secret"

    def __init__(self, servers, keystore=None):
        home = servers.directory / "seaweedfs"
        home.mkdir()
        ports = iter(proc.free_ports(8))
        named = {f"{part}.{port}": next(ports) for part in ("master", "volume", "filer", "s3")
                 for port in ("port", "port.grpc")}
        self.port, self._filer = named["s3.port"], f"http://127.0.0.1:{named['filer.port']}"
        if keystore:
            [self.tls_port] = proc.free_ports(1)
            named |= {"s3.port.https": self.tls_port, "s3.key.file": keystore, "s3.cert.file": keystore}
        user = {"name": "chronik", "actions": ["Admin", "Read", "Write", "List"],
                "credentials": [{"accessKey": self.KEY, "secretKey": self.SECRET}]}
        kms = {"default_provider": "own", "providers": {"own": {"type": "local", "enableOnDemandCreate": True}}}
        (home / "s3.json").write_text(json.dumps({"identities": [user], "kms": kms}))
        self.program = servers.program("seaweedfs", [
            install.seaweedfs(), "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-dir={home}", "-s3",
            f"-s3.config={home}/s3.json", "-s3.port.iceberg=0", "-master.telemetry=false", "-volume.max=100",
            "-master.volumeSizeLimitMB=1024", "-volume.minFreeSpace=0",
            *(f"-{name}={value}" for name, value in named.items())], cwd=home,
            # As in Amazon's S3, only the length of a whole key is limited.
            env={"WEED_FILER_OPTIONS_MAX_FILE_NAME_LENGTH": 1024})
        proc.eventually(lambda: _http("POST", f"{self._filer}/buckets/tier/"), retry_on=OSError)
        proc.eventually(lambda: socket.create_connection(("127.0.0.1", self.port)).close(), retry_on=OSError)

    def properties(self, port=None):
        """Returns the settings of Aiven's plugin for this store, reached through another port if one is given."""
        storage = {"backend.class": f"{BACKENDS}.s3.S3Storage", "s3.bucket.name": "tier", "s3.region": "us-east-1",
                   "s3.endpoint.url": f"http://127.0.0.1:{port or self.port}", "s3.path.style.access.enabled": "true",
                   "aws.access.key.id": self.KEY, "aws.secret.access.key": self.SECRET}
        return AIVEN | {f"rsm.config.storage.{key}": value for key, value in storage.items()}

    def keys(self):
        return list(self.sizes())

    def sizes(self, folder="/buckets/tier"):
        """Returns key -> bytes of all objects and of the parts of unfinished uploads, without going through S3."""
        listing = json.loads(_http("GET", f"{self._filer}{folder}/?limit=100000", {"Accept": "application/json"}))
        found = {}
        for entry in listing["Entries"] or []:
            path, is_folder = entry["FullPath"], entry["Mode"] >> 31
            found |= self.sizes(path) if is_folder else {path.removeprefix("/buckets/tier/"): entry["FileSize"]}
        return found

    def stored(self, key):
        """Returns an object's attributes, and its bytes as they are on the server's disk."""
        url = f"{self._filer}/buckets/tier/{urllib.parse.quote(key)}"
        attributes = json.loads(_http("GET", f"{url}?metadata=true"))["Extended"]
        return {name.lower(): base64.b64decode(value) for name, value in attributes.items()}, _http("GET", url)


class Azurite:
    """Microsoft's emulator of Azure Blob Storage, with the container `tier`."""

    ACCOUNT, KEY = "chronik", base64.b64encode(b"not a secret").decode()

    def __init__(self, servers):
        [self.port] = proc.free_ports(1)
        self.program = servers.program("azurite", [
            install.azurite(), "--blobHost", "127.0.0.1", "--blobPort", self.port, "--inMemoryPersistence", "--silent",
            "--disableTelemetry", "--skipApiVersionCheck"], env={"AZURITE_ACCOUNTS": f"{self.ACCOUNT}:{self.KEY}"})
        self.program.wait_for_output("successfully listens")
        self._call("PUT", restype="container")

    def _call(self, method, **query):
        headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2021-08-06"}
        lines = [method, *[""] * 11, *map(":".join, headers.items()), f"/{self.ACCOUNT}/{self.ACCOUNT}/tier",
                 *map(":".join, sorted(query.items()))]
        signature = base64.b64encode(hmac.digest(base64.b64decode(self.KEY), "\n".join(lines).encode(), "sha256"))
        url = f"http://127.0.0.1:{self.port}/{self.ACCOUNT}/tier?{'&'.join(map('='.join, query.items()))}"
        return _http(method, url, headers | {"Authorization": f"SharedKey {self.ACCOUNT}:{signature.decode()}"})

    def properties(self):
        storage = {"backend.class": f"{BACKENDS}.azure.AzureBlobStorage", "azure.container.name": "tier",
                   "azure.account.name": self.ACCOUNT, "azure.account.key": self.KEY,
                   "azure.endpoint.url": f"http://127.0.0.1:{self.port}/{self.ACCOUNT}"}
        return AIVEN | {f"rsm.config.storage.{key}": value for key, value in storage.items()}

    def keys(self):
        listing = self._call("GET", restype="container", comp="list").decode()
        return [part.split("</Name>")[0] for part in listing.split("<Name>")[1:]]


class Proxy:
    """Forwards HTTP/1.1 to a port, as a distant store would answer, and counts what passes.

    Each response waits `first_byte` seconds, and a connection downloads at most `rate` bytes a second. While `is_down`,
    connections are closed as soon as they carry anything.
    """

    def __init__(self, servers, target):
        self.target, self.first_byte, self.rate, self.is_down = target, 0.0, None, False
        self.gets = self.downloaded = 0
        self._lock, [self.port] = threading.Lock(), proc.free_ports(1)
        listener = socket.create_server(("127.0.0.1", self.port))
        servers.defer(listener.close)
        servers.defer(lambda: listener.shutdown(socket.SHUT_RDWR))
        threading.Thread(target=self._accept, args=[listener], daemon=True).start()

    def _accept(self, listener):
        with contextlib.suppress(OSError):
            while True:
                near = listener.accept()[0]
                try:
                    far, asked = socket.create_connection(("127.0.0.1", self.target)), threading.Event()
                except OSError:
                    near.close()
                    continue
                for pump in (self._requests, self._responses):
                    threading.Thread(target=pump, args=[near, far, asked], daemon=True).start()

    def _pieces(self, source, sink):
        """Forwards bytes, and yields each piece before it is sent."""
        buffer = memoryview(bytearray(1 << 19))
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (count := source.recv_into(buffer)) and not self.is_down:
                yield buffer[:count]
                sink.sendall(buffer[:count])
        for one in (source, sink):
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
        source.close()

    def _requests(self, near, far, asked):
        for piece in self._pieces(near, far):
            with self._lock:
                self.gets += piece[:5] == b"GET /"
            asked.set()

    def _responses(self, near, far, asked):
        due = 0.0
        for piece in self._pieces(far, near):
            if asked.is_set():
                asked.clear()
                due = time.monotonic() + self.first_byte
            with self._lock:
                self.downloaded += len(piece)
            due += len(piece) / self.rate if self.rate else 0
            time.sleep(max(0.0, due - time.monotonic()))
