# Build from the repository root: docker build -f node/deploy/Dockerfile -t seedlog .
FROM rust:1.95-slim-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --release -p seedlog

FROM debian:bookworm-slim
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
RUN useradd --uid 10001 --no-create-home seedlog && install -d -o seedlog -g seedlog /var/lib/seedlog
COPY --from=build /source/target/release/seedlog /usr/local/bin/
USER 10001
WORKDIR /var/lib/seedlog
ENV KAFKA_LOG_DIRS=/var/lib/seedlog/data
VOLUME /var/lib/seedlog
EXPOSE 9092
ENTRYPOINT ["seedlog"]
CMD ["start"]
