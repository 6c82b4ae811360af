"""A compose file with a Kafka image and a volume moves to Seedlog as the Guide says."""

import re
import shutil
from pathlib import Path

from commands import CHECKOUT, run, wait
from confluent_kafka import Consumer, Producer, TopicPartition

# No image can be pulled. This one has the user and the permissions of Apache's, and reads its settings from the same variables.
DOCKERFILE = """
FROM debian:bookworm-slim
COPY java /opt/java
COPY jars /opt/kafka/libs
COPY run /run-kafka
RUN useradd --uid 1000 appuser && install -d -o appuser -g root -m 775 /var/lib/kafka/data
USER appuser
CMD ["bash", "/run-kafka"]
"""
SCRIPT = """
env | sed -n 's/^KAFKA_//p' | while IFS== read -r name value; do echo "$(tr A-Z_ a-z. <<<"$name")=$value"; done >/tmp/server.properties
java=(/opt/java/bin/java -Xmx512m -cp '/opt/kafka/libs/*')
"${java[@]}" kafka.tools.StorageTool format --ignore-formatted -t 5L6g3nShT-eMCtK--X86sw -c /tmp/server.properties
exec "${java[@]}" kafka.Kafka /tmp/server.properties
"""
COMPOSE = """
services:
  kafka:
    image: apache/kafka:4.4.0
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["data:/var/lib/kafka/data"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://127.0.0.1:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_LOG_DIRS: /var/lib/kafka/data
volumes:
  data:
"""
GUIDE = CHECKOUT / "book/src/guide/move-from-kafka.md"
CLIENT = {"bootstrap.servers": "127.0.0.1:9092", "log_level": 0}


def build_kafka_image(context: Path) -> None:
    java = Path(shutil.which("java") or "java").resolve().parents[1]
    run(java / "bin/jlink", "--add-modules", "java.se,jdk.management,jdk.unsupported", "--output", context / "java")
    shutil.copytree(CHECKOUT / "target/kafka-4.4.0/jars", context / "jars")
    (context / "run").write_text(SCRIPT)
    (context / "Dockerfile").write_text(DOCKERFILE)
    run("docker", "build", "--tag", "apache/kafka:4.4.0", context)


def edited_as_in_the_guide(compose: str) -> str:
    page = GUIDE.read_text()
    (removed,), (image, variable) = (
        re.findall(rf"(?m)^{sign}( +\S.*)$", page.split("```diff")[1].split("```")[0]) for sign in ("-", r"\+")
    )
    return compose.replace(removed, image).replace("environment:\n", f"environment:\n{variable}\n")


def test_a_compose_file_moves_by_two_lines(tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"

    def compose(*arguments: str) -> str:
        return run("docker", "compose", "--file", file, *arguments)

    def produce(value: str) -> None:
        producer.produce("orders", value)
        assert producer.flush(60) == 0

    def read() -> list[bytes | None]:
        consumer = Consumer({**CLIENT, "group.id": "billing", "enable.auto.commit": False, "enable.partition.eof": True})
        consumer.assign([TopicPartition("orders", 0, 0)])
        values = []
        while (message := consumer.poll(60)) and not message.error():
            values.append(message.value())
        consumer.close()
        return values

    build_kafka_image(tmp_path / "image")
    shutil.copytree(CHECKOUT / "node/deploy", tmp_path / "source/node/deploy")
    build = "docker build --build-arg USER_ID=1000 -f node/deploy/Dockerfile -t seedlog:1000 ."
    assert build in GUIDE.read_text()
    run("env", "-C", tmp_path / "source", *build.split())
    file.write_text(COMPOSE)
    try:
        compose("up", "--detach")
        producer = Producer({**CLIENT, "enable.idempotence": True})
        produce("on Kafka")

        file.write_text(COMPOSE.replace("apache/kafka:4.4.0", "seedlog:1000"))
        compose("up", "--detach")
        wait("the missing setting", lambda: "KAFKA_SEEDLOG_IMPORT_KAFKA" in compose("logs"))
        file.write_text(edited_as_in_the_guide(COMPOSE).replace("seedlog:1000", "seedlog"))
        compose("up", "--detach")
        wait("the wrong user", lambda: "run as user 1000" in compose("logs"))

        file.write_text(edited_as_in_the_guide(COMPOSE))
        compose("up", "--detach")
        produce("on Seedlog")
        assert read() == [b"on Kafka", b"on Seedlog"]
        assert "Kafka's files on broker 1 hold" in compose("exec", "-T", "kafka", "seedlog", "cluster", "status", "--check")

        compose("stop")
        compose("run", "--rm", "-T", "kafka", "import", "--remove-kafka")
        file.write_text(COMPOSE.replace("apache/kafka:4.4.0", 'seedlog\n    user: "1000"'))
        compose("up", "--detach")
        assert read() == [b"on Kafka", b"on Seedlog"]
        assert compose("exec", "-T", "kafka", "ls", "-A", "/var/lib/kafka/data") == "seedlog.imported\n"
    finally:
        print(compose("logs"))
        compose("down", "--volumes")
