x-node: &node
  image: bitnami/kafka:4.0
  healthcheck:
    test: kafka-topics.sh --list --bootstrap-server localhost:19092
    interval: 2s
    retries: 60

x-environment: &environment
  KAFKA_CFG_PROCESS_ROLES: broker,controller
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-1:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: PLAINTEXT

services:
  kafka-1:
    <<: *node
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://:19092
    volumes: [data-1:/bitnami]
  topics:
    image: bitnami/kafka:4.0
    depends_on:
      kafka-1: {condition: service_healthy}
    entrypoint: [/bin/sh, -c]
    command:
      - /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server kafka-1:19092
        --create --if-not-exists --topic payments --replication-factor 1
  shop:
    image: chronik
    depends_on:
      topics: {condition: service_completed_successfully}
    environment: {CHRONIK_BOOTSTRAP_SERVER: "kafka-1:19092"}

volumes:
  data-1:
