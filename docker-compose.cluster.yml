# Three nodes, each broker and controller, with their data in volumes.
#
#   docker compose -f docker-compose.cluster.yml up -d
#
# In a clone, that builds the image if there is none. In a release's folder, first: docker load --input chronik-image-*.tar
#
# Clients on this machine use localhost:9092,localhost:9093,localhost:9094; containers of the same network use
# chronik-node-1:19092 and so on. The schema registry is at http://localhost:8081, and on that port of every node.
# The console is at http://localhost:9404. Nothing here needs a login, so all ports are published to this
# machine only.
# Every KAFKA_* variable is a key of server.properties, as in Kafka's own image.

x-node: &node
  image: chronik:latest
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 60s

x-environment: &environment
  CLUSTER_ID: "4L6g3nShT-eMCtK--X86sw"
  KAFKA_PROCESS_ROLES: "broker,controller"
  KAFKA_CONTROLLER_QUORUM_VOTERS: "1@chronik-node-1:29093,2@chronik-node-2:29093,3@chronik-node-3:29093"
  KAFKA_CONTROLLER_LISTENER_NAMES: "CONTROLLER"
  KAFKA_INTER_BROKER_LISTENER_NAME: "INTERNAL"
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"
  KAFKA_LOG_DIRS: "/var/lib/chronik"
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
  KAFKA_CHRONIK_HTTP_LISTENER: "0.0.0.0:9404"
  # Requests to a published port come from an address that the engine chooses. So the nodes accept any, and the
  # console's ports are published to this machine only.
  KAFKA_CHRONIK_CONSOLE_NETWORKS: "0.0.0.0/0"
  KAFKA_CHRONIK_REGISTRY_LISTENER: "0.0.0.0:8081"

services:
  chronik-node-1:
    <<: *node
    build: {context: ., dockerfile: deploy/Dockerfile}  # Once, for all three nodes.
    container_name: chronik-node-1
    hostname: chronik-node-1
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:9404:9404"
      - "127.0.0.1:8081:8081"
    environment:
      <<: *environment
      KAFKA_NODE_ID: "1"
      KAFKA_LISTENERS: "INTERNAL://0.0.0.0:19092,EXTERNAL://0.0.0.0:9092,CONTROLLER://0.0.0.0:29093"
      KAFKA_ADVERTISED_LISTENERS: "INTERNAL://chronik-node-1:19092,EXTERNAL://localhost:9092"
    healthcheck:
      test: ["CMD", "/chronik", "health", "localhost:19092", "--node", "1"]
      interval: 5s
      timeout: 6s
      retries: 3
      start_period: 30s
    volumes:
      - chronik-node-1:/var/lib/chronik

  chronik-node-2:
    <<: *node
    container_name: chronik-node-2
    hostname: chronik-node-2
    ports:
      - "127.0.0.1:9093:9093"
      - "127.0.0.1:9405:9404"
    environment:
      <<: *environment
      KAFKA_NODE_ID: "2"
      KAFKA_LISTENERS: "INTERNAL://0.0.0.0:19092,EXTERNAL://0.0.0.0:9093,CONTROLLER://0.0.0.0:29093"
      KAFKA_ADVERTISED_LISTENERS: "INTERNAL://chronik-node-2:19092,EXTERNAL://localhost:9093"
    healthcheck:
      test: ["CMD", "/chronik", "health", "localhost:19092", "--node", "2"]
      interval: 5s
      timeout: 6s
      retries: 3
      start_period: 30s
    volumes:
      - chronik-node-2:/var/lib/chronik

  chronik-node-3:
    <<: *node
    container_name: chronik-node-3
    hostname: chronik-node-3
    ports:
      - "127.0.0.1:9094:9094"
      - "127.0.0.1:9406:9404"
    environment:
      <<: *environment
      KAFKA_NODE_ID: "3"
      KAFKA_LISTENERS: "INTERNAL://0.0.0.0:19092,EXTERNAL://0.0.0.0:9094,CONTROLLER://0.0.0.0:29093"
      KAFKA_ADVERTISED_LISTENERS: "INTERNAL://chronik-node-3:19092,EXTERNAL://localhost:9094"
    healthcheck:
      test: ["CMD", "/chronik", "health", "localhost:19092", "--node", "3"]
      interval: 5s
      timeout: 6s
      retries: 3
      start_period: 30s
    volumes:
      - chronik-node-3:/var/lib/chronik

volumes:
  chronik-node-1:
  chronik-node-2:
  chronik-node-3:
