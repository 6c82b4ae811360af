# Build from the repository root: docker build -f node/deploy/Dockerfile -t seedlog .
FROM rust:1.95-slim-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --profile dist -p seedlog

FROM debian:bookworm-slim
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
RUN useradd --uid 10001 --no-create-home seedlog && install -d -o seedlog -g seedlog /var/lib/seedlog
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
ENV KAFKA_LOG_DIRS=/var/lib/seedlog/data
VOLUME /var/lib/seedlog
EXPOSE 9092
ENTRYPOINT ["/usr/local/bin/entrypoint"]
CMD ["start"]
