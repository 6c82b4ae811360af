# Three combined nodes without authentication. Clients on the host use localhost:19092, other containers seedlog-1:9092.
x-node: &node
  build:
    context: ../..
    dockerfile: node/deploy/Dockerfile
  restart: unless-stopped
  stop_grace_period: 1m
  # Healthy once the node serves clients and is in every ISR that it can join.
  healthcheck:
    test: printf 'GET /in-sync HTTP/1.0\r\n\r\n' | nc -w 6 127.0.0.1 9644 | grep -q '^HTTP/1.. 200'
    interval: 5s
    timeout: 10s
    start_period: 1m

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@seedlog-1:9093,2@seedlog-2:9093,3@seedlog-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
  KAFKA_SEEDLOG_HTTP_LISTENER: ":9644"

services:
  seedlog-1:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://seedlog-1:9092,HOST://localhost:19092
    ports: ["127.0.0.1:19092:9094", "127.0.0.1:19644:9644"]
    volumes: ["data-1:/var/lib/seedlog"]
  seedlog-2:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://seedlog-2:9092,HOST://localhost:29092
    ports: ["127.0.0.1:29092:9094", "127.0.0.1:29644:9644"]
    volumes: ["data-2:/var/lib/seedlog"]
  seedlog-3:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://seedlog-3:9092,HOST://localhost:39092
    ports: ["127.0.0.1:39092:9094", "127.0.0.1:39644:9644"]
    volumes: ["data-3:/var/lib/seedlog"]

volumes:
  data-1:
  data-2:
  data-3:
