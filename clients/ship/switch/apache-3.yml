x-node: &node
  image: apache/kafka:4.4.0
  healthcheck:
    test: [CMD, /opt/kafka/bin/kafka-cluster.sh, cluster-id, --bootstrap-server, "localhost:19092"]
    interval: 2s
    retries: 60

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT

services:
  kafka-1:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092
    volumes: [data-1:/tmp]
  kafka-2:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092
    volumes: [data-2:/tmp]
  kafka-3:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092
    volumes: [data-3:/tmp]
  topics:
    image: apache/kafka:4.4.0
    depends_on:
      kafka-1: {condition: service_healthy}
      kafka-2: {condition: service_healthy}
      kafka-3: {condition: service_healthy}
    entrypoint: [/bin/sh, -c]
    command:
      - /opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka-1:19092
        --create --if-not-exists --topic payments --replication-factor 3
  shop:
    image: chronik
    depends_on:
      topics: {condition: service_completed_successfully}
    environment: {CHRONIK_BOOTSTRAP_SERVER: "kafka-1:19092"}

volumes:
  data-1:
  data-2:
  data-3:
