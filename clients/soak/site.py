"""The cluster of the soak: three nodes with every feature, an S3 store, and one more node as the source of mirrors.

What normally expires after days expires after minutes, so that a steady load leads to a steady state.
"""

import json

from auth.kdc import Kdc
from auth.provider import Provider
from harness import client, proc, shares, stores, tools
from harness.brokers import AUTHORIZER, REPLICATED, SCRAM, STORES

RETENTION_MS = 180_000
EXPIRY = {
    "log.retention.ms": RETENTION_MS, "offsets.retention.minutes": 2,
    **dict.fromkeys(["log.cleaner.delete.retention.ms", "producer.id.expiration.ms", "transactional.id.expiration.ms",
                     "metadata.max.retention.ms"], 120_000),
    **dict.fromkeys(["log.roll.ms", "metadata.log.segment.ms", "metadata.log.max.snapshot.interval.ms",
                     "share.coordinator.state.topic.prune.interval.ms", "chronik.balance.window.ms",
                     "share.coordinator.cold.partition.snapshot.interval.ms"], 30_000),
    **dict.fromkeys(["offsets.retention.check.interval.ms", "producer.id.expiration.check.interval.ms",
                     "transaction.remove.expired.transaction.cleanup.interval.ms", "chronik.tier.save.interval.ms",
                     "chronik.tier.settle.ms", "chronik.tier.replace.delay.ms", "log.retention.check.interval.ms",
                     "delegation.token.expiry.check.interval.ms", "remote.log.manager.task.interval.ms"], 10_000),
}
LOGINS = {
    "super.users": "User:ANONYMOUS;User:admin", "delegation.token.secret.key": "secret",
    "ssl.keystore.location": STORES / "openssl.p12", "ssl.keystore.password": "secret",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN", "chronik.registry.security.listener": "SECURED",
    "listener.name.secured.scram-sha-512.sasl.jaas.config": f"{SCRAM};",
    "listener.name.secured.plain.sasl.jaas.config":
        'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="admin";',
    "listener.name.tls.sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
    "listener.name.tls.scram-sha-512.sasl.jaas.config": f"{SCRAM};",
    "listener.name.tls.oauthbearer.sasl.jaas.config":
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
    "sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "provider",
    "chronik.sasl.oauthbearer.groups.claim.name": "groups",
    "listener.name.kerberos.sasl.enabled.mechanisms": "GSSAPI", "sasl.kerberos.service.name": "kafka",
}
FEATURES = {
    "chronik.balance": "auto", "auto.leader.rebalance.enable": "true", "leader.imbalance.check.interval.seconds": 10,
    "chronik.client.racks": "127.0.0.0/8=zone-1", "chronik.topic.rules": "small: partitions<=12",
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
    "chronik.tier.upload.interval.ms": 5000, "chronik.metrics.networks": "127.0.0.1",
    "auto.create.topics.enable": "false", "chronik.audit.reads": "*",
    # The journal's files grow with the largest burst, up to this size.
    "chronik.journal.bytes": 16 << 20,
    # With 50 partitions each, it would take hours until every one has been used.
    **dict.fromkeys(["offsets.topic.num.partitions", "transaction.state.log.num.partitions",
                     "share.coordinator.state.topic.num.partitions",
                     "rlmm.config.remote.log.metadata.topic.num.partitions"], 3),
}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": 10_000}
TABLE = {"chronik.table.interval.ms": 5000, "chronik.table.snapshot.retention.ms": 60_000}
ADMIN, CLIENT_METRICS = "admin:admin", 16


class Site:
    def __init__(self, servers):
        self.servers, self.store, self.provider = servers, stores.SeaweedFs(servers), Provider(servers.directory)
        self.kdc, service = Kdc(servers), "kafka/localhost"
        keys = {"sasl.oauthbearer.jwks.endpoint.url": f"file://{self.provider.keys}",
                "listener.name.kerberos.gssapi.sasl.jaas.config": self.kdc.jaas(service, self.kdc.add(service))}
        self.cluster = servers.cluster(
            REPLICATED | EXPIRY | AUTHORIZER | LOGINS | FEATURES | keys | self.store.properties(),
            listeners={"SECURED": "SASL_PLAINTEXT", "TLS": "SASL_SSL", "KERBEROS": "SASL_PLAINTEXT"})
        self.nodes, self.bootstrap = list(self.cluster.nodes.values()), self.cluster.bootstrap
        for id_, node in self.cluster.nodes.items():
            node.with_console().with_registry().prefix = ["env", f"KRB5_CONFIG={self.kdc.env['KRB5_CONFIG']}"]
            node.properties |= {"broker.rack": f"zone-{id_}", "chronik.audit.log": node.directory / "audit.jsonl"}
        self.cluster.start()
        self.source = servers.broker(EXPIRY).start()
        (servers.directory / "password").write_text("secret")
        self.run("topic alter __meta -y --set retention.bytes=200000")
        shares.configure(self.bootstrap, CLIENT_METRICS, "all", {"metrics": "org.apache.kafka.", "interval.ms": 10_000})

    def run(self, line, **process):
        """Runs a command of `chronik` as a super user."""
        return tools.chronik(*line.split(), env={"CHRONIK_BOOTSTRAP_SERVER": self.bootstrap}, timeout=120, **process)

    def apply(self, options="", **declared):
        path = self.servers.directory / f"{client.unique('declared')}.json"
        path.write_text(json.dumps(declared))
        self.run(f"apply {path} {options}")
        path.unlink()

    def login(self, user):
        """Returns librdkafka's settings for the listener with TLS."""
        return {"bootstrap.servers": ",".join(node.address("TLS") for node in self.nodes),
                "ssl.ca.location": str(STORES / "ca.pem"), **client.sasl(user, "secret", protocol="SASL_SSL")}

    def roll(self):
        for node in self.nodes:
            node.stop()
            assert node.process.returncode == 0, node.tail()
            node.start()
            proc.eventually(lambda: self.run("cluster status"))
