# Build from the repository root: docker build -f node/deploy/Dockerfile -t seedlog .
FROM rust:1.100-slim-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --release -p seedlog

FROM debian:bookworm-slim
# Health checks call nc and netstat, and the Helm chart calls nc and openssl.
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates net-tools netcat-openbsd openssl tini && rm -rf /var/lib/apt/lists/*
# Only Kafka's user can read all of Kafka's files: 1000, or 1001 in Bitnami's image.
ARG USER_ID=10001
RUN useradd --uid $USER_ID --no-create-home seedlog
# Our log directory and those of Kafka's images. A new volume takes their mode, and must suit any `--user`.
RUN install -d -o seedlog -g seedlog -m 1777 /var/lib/seedlog /var/lib/kafka /var/lib/kafka/data /bitnami/kafka /bitnami/kafka/data /tmp/kraft-combined-logs /tmp/kafka-logs
COPY --from=build /source/target/release/seedlog /usr/local/bin/seedlog
COPY node/deploy/image/entrypoint /usr/local/bin/entrypoint
# Start scripts write into these.
RUN install -d -o seedlog -g seedlog /opt/kafka /opt/bitnami/kafka/config /etc/confluent/docker /etc/kafka /etc/kafka/secrets
COPY node/deploy/image/link-tools /usr/local/sbin/link-tools
RUN /usr/local/sbin/link-tools
# The scripts of Kafka's images that Testcontainers and compose files run.
COPY node/deploy/image/run /etc/kafka/docker/run
COPY node/deploy/image/run /etc/confluent/docker/run
COPY node/deploy/image/run /etc/confluent/docker/launch
COPY node/deploy/image/run /opt/bitnami/scripts/kafka/run.sh
COPY --chown=seedlog node/deploy/image/configure /etc/confluent/docker/configure
COPY --chown=seedlog node/deploy/image/configure /etc/confluent/docker/ensure
COPY --chown=seedlog node/deploy/image/configure /etc/confluent/docker/bash-config
COPY node/deploy/image/configure /opt/bitnami/scripts/kafka/setup.sh
COPY node/deploy/image/entrypoint /opt/bitnami/scripts/kafka/entrypoint.sh
COPY node/deploy/image/entrypoint /__cacert_entrypoint.sh
USER $USER_ID
WORKDIR /var/lib/seedlog
# Makes the node look for the mounts of Kafka's images.
ENV SEEDLOG_IMAGE=1
# Declare no other volume: the node could not tell it from one that the operator mounted.
VOLUME /var/lib/seedlog
EXPOSE 9092
# The kernel drops a signal to PID 1 that has no handler yet, as during the start of a script.
ENTRYPOINT ["/usr/bin/tini", "-s", "--", "/usr/local/bin/entrypoint"]
CMD ["start"]
