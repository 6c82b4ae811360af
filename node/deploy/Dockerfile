# Build from the repository root: docker build -f node/deploy/Dockerfile -t seedlog .
FROM rust:1.95-slim-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --profile dist -p seedlog

FROM debian:bookworm-slim
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
RUN useradd --uid 10001 --no-create-home seedlog && install -d -o seedlog -g seedlog /var/lib/seedlog
# The log directories of Kafka's images. A new volume takes their mode, and must suit `--user 1000` and `--user 1001` too.
RUN install -d -o seedlog -g seedlog -m 1777 /var/lib/kafka /var/lib/kafka/data /bitnami/kafka /bitnami/kafka/data /tmp/kraft-combined-logs /tmp/kafka-logs
COPY --from=build /source/target/dist/seedlog /usr/local/bin/seedlog
COPY node/deploy/image/entrypoint /usr/local/bin/entrypoint
# The scripts of Apache's and Confluent's images that Testcontainers runs.
COPY node/deploy/image/run /etc/kafka/docker/run
COPY node/deploy/image/run /etc/confluent/docker/run
COPY node/deploy/image/run /etc/confluent/docker/launch
COPY node/deploy/image/configure /etc/confluent/docker/configure
COPY node/deploy/image/configure /etc/confluent/docker/bash-config
USER 10001
WORKDIR /var/lib/seedlog
# Makes the node look for the mounts of Kafka's images.
ENV SEEDLOG_IMAGE=1
# Declare no other volume: the node could not tell it from one that the operator mounted.
VOLUME /var/lib/seedlog
EXPOSE 9092
ENTRYPOINT ["/usr/local/bin/entrypoint"]
CMD ["start"]
