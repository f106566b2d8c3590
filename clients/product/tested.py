"""Renders the page of the clients, frameworks and tools that the suites run.

Each version is read from the file that pins it. Debian's packages are not pinned, so theirs are those of Debian 12.
"""

import re

from harness import install

CLIENTS = install.ROOT / "clients"
HEAD = """# Tested clients and tools

This page is generated from the test suites. Each program runs unmodified, in the version shown, and its name links to
a test. Those marked * run only before a release or each night, and the others in CI too.
[What has never been tried](../use/untried.md) has its own page.
"""
TAIL = """## Faults of clients

These were seen with Apache Kafka 4.4.0 too.

| client | what goes wrong | what to do |
| --- | --- | --- |
| KafkaJS 2.2.4 | A `send` to several partitions reports success but drops a record, if that record's partition has \
just moved to a broker that has already answered the same `send`. | Send to one partition at a time, or change client. |
| kafka-python 3.0.12 | A transaction can hang for minutes after a broker has stopped. | Watch its progress, \
and restart the application. |
| franz-go 1.22.2 | After a change of leader, a read-committed consumer can report that a partition has "lost records" \
although none is missing. | Check the log before you act on that error. |
| @platformatic/kafka 2.12.1 | A consumer that reads a backlog gets aborted records. | Do not rely on its \
read-committed mode. |
| @platformatic/kafka 2.12.1 | A producer that reuses a transactional id is fenced. | Pass `producerId: -1n` and \
`producerEpoch: -1`. |
| kafka-go 0.4.51 | The application gets transaction markers and aborted records, even with `ReadCommitted`. | Do not \
read transactional topics with it. |
| kafka-go 0.4.51 | It gets no partition in a group whose leader is a librdkafka client. | Give it a group of its own. |
| rskafka 0.6.0 | A fetch that contains a transaction marker fails. | Do not read transactional topics with it. |
| FastStream 0.7.8 | It skips a record with a binary or null header, and commits past it. | Write headers as text. |

## Defaults that delay a failover

A killed broker is replaced in a fraction of a second, but a client may take longer to turn to the new leader. If that
matters, lower franz-go's `MetadataMinAge` (5 s), KafkaJS's `maxWaitTimeInMs` (5 s) and sarama's
`Consumer.Retry.Backoff` (2 s).

## Defaults that can lose records

Sarama, aiokafka, @platformatic/kafka and Java's client 2.8 send `acks=1` unless you change that. A record can then be
lost when its leader fails. Of the tested clients, only Java's 4.4, franz-go and kafka-python are idempotent by default;
the others can write a record twice when they retry. Set `acks=all` and switch idempotence on.
"""


def pinned(file, before):
    """Returns the versions that follow the pattern `before` in a file."""
    versions = re.findall(before + r"(\d+(?:\.\d+)+)", (CLIENTS / file).read_text())
    assert versions, f"{file} has no version after {before}"
    return ", ".join(dict.fromkeys(versions))


def installed(before):
    return pinned("harness/install.py", before)


def maven(pom, artifact):
    return pinned(f"programs/{pom}", rf"(?:<{artifact}\.version>|>{artifact}</artifactId>\s*<version>)")


def sections():
    """Returns title -> rows. A row has a name, a version, what is checked, and a suite that runs the program, as
    `FOLDER/SUITE`, with a * if only the long form does."""
    kafka, confluent = install.KAFKA_VERSION, pinned("requirements.txt", "confluent-kafka==")
    return {
        "Clients": [
            ("Apache Kafka's Java clients", kafka, "producers, groups, transactions, share groups",
             "compat/transactions"),
            ("Apache Kafka's old Java clients", maven("java/old-client-pom.xml", "kafka-clients"),
             "producers, groups and transactions while leaders change", "faults/histories*"),
            ("confluent-kafka for Python", confluent, "producers, groups, transactions, share groups, administration",
             "compat/confluent_kafka"),
            ("librdkafka", installed(r'RDKAFKA_SYS_VERSION = ".*\+'), "its own tests", "compat/librdkafka*"),
            ("kafka-python", pinned("requirements.txt", "kafka-python=="), "producing, groups, administration",
             "compat/kafka_python"),
            ("franz-go", pinned("programs/franz-go/go.mod", "franz-go v"),
             "producing, groups; its own tests before a release", "compat/franz_go"),
            ("sarama", pinned("programs/sarama/go.mod", "sarama v"),
             "producers, groups and transactions while leaders change; reading from followers", "faults/histories*"),
            ("aiokafka", installed("aiokafka=="), "producers, groups and transactions while leaders change",
             "faults/histories*"),
            ("KafkaJS", pinned("programs/kafkajs/package.json", '"kafkajs": "'), "producing, groups, logins",
             "compat/kafkajs"),
            ("kcat", "1.7.1", "metadata, producing, consuming, Kerberos", "compat/kcat"),
        ],
        "Frameworks and connectors": [
            ("Kafka Streams", kafka, "exactly once, while brokers and instances are killed", "faults/streams"),
            ("Kafka Connect", kafka, "an exactly-once source, while workers and brokers are killed", "faults/connect*"),
            ("Debezium for PostgreSQL", maven("java/debezium-pom.xml", "debezium-connector-postgres"),
             "a snapshot and each change once, while worker and brokers are killed", "faults/debezium*"),
            ("Apache Flink", maven("java/flink-pom.xml", "flink"), "its exactly-once sink, with kills",
             "faults/flink*"),
            ("Apache Iceberg's sink", maven("java/iceberg-sink-pom.xml", "iceberg-kafka-connect"),
             "each record is one row, with kills; on Connect 4.3, since it does not start on 4.4", "faults/iceberg*"),
            ("ClickHouse, as chDB", install.CHDB,
             "its Kafka engine reads Avro through the registry, and writes", "compat/clickhouse*"),
            ("Spring Boot", pinned("../docs/use/testing.md", r"starter-parent</artifactId>\s*<version>"),
             "a template and a listener", "ship/libraries*"),
        ],
        "Schemas": [
            ("confluent-kafka's serializers for Python", confluent,
             "registering, writing, and reading what the others wrote", "schemas/serializers"),
            ("confluent-kafka-go's serializers", pinned("programs/serializers/go.mod", "kafka-go/v2 v"), "the same",
             "schemas/serializers*"),
            ("@kafkajs/confluent-schema-registry", pinned("programs/serializers/package.json", 'registry": "'),
             "the same", "schemas/serializers"),
            ("Apache Avro for Java", maven("java/avro-pom.xml", "avro"), "agrees on random schemas and records",
             "schemas/avro"),
        ],
        "Kafka itself": [
            ("Kafka's command-line tools", kafka, "print what they print with Kafka", "compat/kafka_tools"),
            ("Kafka's broker", kafka, "takes turns with Chronik on one directory", "migration/takeover"),
            ("MirrorMaker 2", maven("java/mirror-maker-pom.xml", "connect-mirror"),
             "copies a validated topic to Kafka and to Chronik", "migration/mirror_maker*"),
            ("Kafka's earlier releases", pinned("migration/origins.py", r'Origin\("[^"]*", "'),
             "their clusters are taken over and given back", "migration/origins*"),
        ],
        "Operations": [
            ("Docker", "20.10", "the image, tiering over TLS", "ship/docker*"),
            ("Docker Compose", installed("docker-compose="), "the cluster, with killed, frozen and disconnected nodes",
             "ship/docker*"),
            ("Podman", "4.3", "the image chronik-compat", "ship/testcontainers"),
            ("Testcontainers for Java", maven("testcontainers/java/pom.xml", "testcontainers-kafka"),
             "its Kafka module", "ship/testcontainers"),
            ("Testcontainers for Python", pinned("ship/test_testcontainers.py", "testcontainers=="), "the same",
             "ship/testcontainers"),
            ("Testcontainers for Node", pinned("ship/test_testcontainers.py", "testcontainers/kafka@"), "the same",
             "ship/testcontainers*"),
            ("Kubernetes' API server and controller manager", installed("kubernetes-server="),
             "the chart, with a stand-in for the kubelet", "kubernetes/helm"),
            ("Helm", installed("kubernetes-helm="), "the chart", "kubernetes/helm"),
            ("Strimzi's config provider", maven("java/strimzi-pom.xml", "kafka-kubernetes-config-provider"),
             "in Kafka's pods, which the image for Strimzi replaces", "kubernetes/strimzi*"),
            ("Prometheus", "2.42", "the alert rules", "product/alerts"),
            ("MIT Kerberos", "1.20", "logins of clients, nodes and commands", "auth/kerberos"),
            ("oidc-provider", pinned("programs/oidc/package.json", '"oidc-provider": "'),
             "the console's login by OpenID Connect, in Chromium", "product/console"),
            ("Keycloak", installed('KEYCLOAK = "'), "groups in a client, the registry, a table and the console",
             "auth/keycloak*"),
            ("SeaweedFS", installed("seaweedfs="), "tiered storage in S3", "tiered/tiered_stores*"),
            ("Azurite", installed("azurite@"), "tiered storage in Azure", "tiered/tiered_stores*"),
        ],
    }


def page():
    lines = [HEAD]
    for title, rows in sections().items():
        lines += [f"## {title}", "", "| program | version | what is checked |", "| --- | --- | --- |"]
        for name, version, checked, suite in rows:
            file = f"{suite.rstrip('*').replace('/', '/test_')}.py"
            assert (CLIENTS / file).exists(), f"{name}: there is no suite {suite}"
            lines.append(f"| [{name}](../../clients/{file}){' *' * suite.endswith('*')} | {version} | {checked} |")
        lines.append("")
    return "\n".join([*lines, TAIL])
