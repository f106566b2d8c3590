"""The long tests that the gate leaves to `cargo xtask search --full`, so that it fits into three hours.

The gate has every test that is not listed here. A key is a suite. Its value is a regular expression that is searched
in the name of each test, with its parameters, so the empty one lists the whole suite.
"""

import re

SEARCH_ONLY = {
    # Other projects' servers and frameworks. The gate has the client libraries that they are built on.
    "ansible": "",
    "clickhouse": "",
    "debezium": "",
    "flink": "",
    "iceberg": "",
    "keycloak": "",
    "mirror-maker": "",
    "strimzi": "",
    "streams": "kafkas_own_eos_test",
    # The same steps with another release of Kafka, another client or another file. The gate has at least one of each.
    "format": r"3\.7\.2|3\.9\.1",
    "mirror-changes": r"1\.1\.1|2\.8\.2",
    "mirror-cutover": r"3\.9\.1",
    "mirror-sources": r"\[(2\.8|3\.9)]",
    "origins": r"given_back\[(3\.7|3\.9-static|3\.9-dynamic|4\.1|4\.3)]",
    "switch": "apache-1|confluent-3|bitnami-3",
    "zones": "franz-go|sarama",
    # Tables, which are a preview.
    "table-debezium": "",
    "table-faults": r"\[outside]",
    "table-model": r"-\d\d]",
    "table-readers": "Polars|Daft|ClickHouse|Spark",
    "table-scale": "",
    # Random input in bulk.
    "avro": "",
    "dev-chaos": "ten_seeds",
    "operator": "",
    # This needs a development build, on which CI runs its short form.
    "panics": "",
    # Operations that take minutes each.
    "auto-balance": "then_nothing_moves|sixth_broker|killed_broker",
    "helm": "on_a_platform|shape",
    # Kafka's figure for comparison.
    "many-topics": "kafka",
}


def is_listed(suite, test):
    return suite in SEARCH_ONLY and re.search(SEARCH_ONLY[suite], test) is not None
