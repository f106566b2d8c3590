x-node: &node
  image: confluentinc/cp-kafka:8.3.0
  healthcheck:
    test: nc -z localhost 19092 || exit 1
    interval: 2s
    retries: 60

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
  KAFKA_JMX_PORT: 9101
  KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE: "false"

services:
  kafka-1:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092
    volumes: [data-1:/var/lib/kafka/data]
  topics:
    image: confluentinc/cp-kafka:8.3.0
    depends_on:
      kafka-1: {condition: service_healthy}
    entrypoint: [/bin/sh, -c]
    command:
      - kafka-topics --bootstrap-server kafka-1:19092
        --create --if-not-exists --topic payments --replication-factor 1
  shop:
    image: chronik
    depends_on:
      topics: {condition: service_completed_successfully}
    environment: {CHRONIK_BOOTSTRAP_SERVER: "kafka-1:19092"}

volumes:
  data-1:
