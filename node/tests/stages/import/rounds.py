"""Stops or kills Kafka under load, imports its directory, and compares what the two brokers serve.

In each round, the clients carry on with Seedlog. Kafka then returns to its files, and is the source of the next round.
"""

import argparse
import difflib
import hashlib
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import tarfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Message, Producer

IMPORTED = "seedlog.imported"
CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qg"
JAVA = ["java", "-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=WARN"]
SETTINGS = """
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listeners=SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=SASL_PLAINTEXT://127.0.0.1:{port}
listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\
    username="admin" password="secret" user_admin="secret" user_app="secret";
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS
log.dirs={data}
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=2
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=2
group.initial.rebalance.delay.ms=0
broker.heartbeat.interval.ms=300
broker.session.timeout.ms=2000
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=4194304
log.message.timestamp.after.max.ms=3600000
log.index.size.max.bytes=65536
log.initial.task.delay.ms=500
log.flush.offset.checkpoint.interval.ms=2000
log.flush.start.offset.checkpoint.interval.ms=2000
metadata.log.max.record.bytes.between.snapshots=20000
seedlog.import.kafka=true
"""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
    return entry


def compare(kafka: list[str], seedlog: list[str], number: int) -> None:
    """Requires equal dumps, except where Kafka's restart has contradicted its own files. Seedlog must be right there."""
    hanging = [line.split()[1] for line in kafka if line.startswith("hanging ")]
    own = tuple(f"hanging {name}-{number}" for name in ("writer", "counter"))
    # What Kafka got wrong at an earlier restart is in its files by now.
    wrong = [line for line in seedlog if line.startswith(own) or (f"again-{number}" in line and "retention.bytes" in line)]
    assert not wrong, wrong

    # Kafka can complete a prepared transaction without its markers. It can also give a new topic the configs of a deleted one.
    topics = {"writer": "ledger|table", "counter": "counts|counter"}
    patterns = [rf" ({topics[name]}|{name})-{index}\b" for name, index, *_ in (it.split("-") for it in hanging)]
    skipped = re.compile("|".join([*patterns, r"retention\.bytes"]))
    if any(f"hanging {it}".startswith(own) for it in hanging):
        print(f"Kafka has left a transaction of round {number} hanging, so its topics are not compared")
    kept = [[line for line in lines if not skipped.search(line)] for lines in (kafka, seedlog)]
    differences = list(difflib.unified_diff(kept[0], kept[1], "Kafka", "Seedlog", n=0, lineterm=""))
    assert not differences, "\n".join(differences[:60])


@dataclass
class Site:
    """A log directory, and the settings that both brokers get."""

    directory: Path
    port: int

    @classmethod
    def create(cls, directory: Path) -> Site:
        site = cls(directory, free_port())
        directory.mkdir(parents=True)
        site.properties.write_text(SETTINGS.format(port=site.port, controller=free_port(), data=site.data))
        return site

    @property
    def data(self) -> Path:
        return self.directory / "data"

    @property
    def properties(self) -> Path:
        return self.directory / "server.properties"

    @contextmanager
    def run(self, name: str, *command: str | Path) -> Iterator[subprocess.Popen[bytes]]:
        with (self.directory / f"{name}.log").open("a") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
            try:
                yield process
            finally:
                process.kill()

    def await_port(self, process: subprocess.Popen[bytes]) -> None:
        deadline = time.monotonic() + 120
        while True:
            assert process.poll() is None and time.monotonic() < deadline, f"a broker did not start; see {self.directory}"
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) == 0:
                    return
            time.sleep(0.05)

    def hashes(self) -> dict[Path, str]:
        files = (path for path in self.data.rglob("*") if path.is_file() and IMPORTED not in path.parts)
        return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


class Librdkafka:
    """An idempotent producer that feeds the Streams job, and a group that reads the same records."""

    def __init__(self, site: Site, version: str, suffix: str) -> None:
        mechanism = "PLAIN" if version.startswith("3.3") else "SCRAM-SHA-256"
        self._settings = {
            "bootstrap.servers": f"127.0.0.1:{site.port}",
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": mechanism,
            "sasl.username": "app",
            "sasl.password": "secret",
            "reconnect.backoff.max.ms": 200,
            "log_level": 0,
        }
        self._topic = f"events{suffix}"
        self._is_running = True
        self._sent = 0
        self._errors: list[KafkaError] = []
        self.acknowledged: list[int] = []
        self._read: dict[tuple[int | None, int | None], int] = {}
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._produce, self._consume)]
        for thread in self._threads:
            thread.start()

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self._errors.append(error)
        else:
            self.acknowledged.append(int(message.value() or b""))

    def _produce(self) -> None:
        producer = Producer({**self._settings, "enable.idempotence": True})
        while self._is_running:
            producer.produce(self._topic, str(self._sent), f"key{self._sent % 10}", on_delivery=self._on_delivery)
            self._sent += 1
            producer.poll(0)
            time.sleep(0.01)
        producer.flush(60)

    def _consume(self) -> None:
        own = {"group.id": self._topic, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200}
        consumer = Consumer({**self._settings, **own})
        consumer.subscribe([self._topic])
        while self._threads[0].is_alive() or len(set(self._read.values())) < self._sent:
            message = consumer.poll(0.1)
            if message and not message.error():
                self._read[message.partition(), message.offset()] = int(message.value() or b"")
        consumer.close()

    def verify(self) -> None:
        self._is_running = False
        for thread in self._threads:
            thread.join(120)
        assert not self._errors, self._errors
        assert sorted(self.acknowledged) == sorted(self._read.values()) == list(range(self._sent)), "a record is lost or repeated"


@dataclass
class Stage:
    seedlog: Path
    clients: Path
    version: str
    jars: Path
    site: Site

    def java(self, mode: str, site: Site, suffix: str = "") -> list[str]:
        path = f"{self.clients}/jars/*:{self.clients}/java"
        return [*JAVA, "-cp", path, "KafkaImport", mode, f"127.0.0.1:{site.port}", self.version, suffix]

    def dump(self, site: Site) -> list[str]:
        return subprocess.run(self.java("dump", site), stdout=subprocess.PIPE, text=True, check=True, timeout=180).stdout.splitlines()

    def format(self) -> None:
        tool = [*JAVA, "-cp", f"{self.jars}/*", "kafka.tools.StorageTool"]
        subprocess.run([*tool, "format", "-t", CLUSTER_ID, "-c", self.site.properties], check=True, capture_output=True)

    @contextmanager
    def kafka(self) -> Iterator[subprocess.Popen[bytes]]:
        with self.site.run("kafka", *JAVA, "-cp", f"{self.jars}/*", "kafka.Kafka", self.site.properties) as process:
            yield process

    @contextmanager
    def serve(self, site: Site) -> Iterator[None]:
        with site.run("seedlog", self.seedlog, "start", "--config", site.properties) as process:
            site.await_port(process)
            yield
            process.terminate()
            assert process.wait(60) == 0

    def dump_imported_copy(self, number: int) -> list[str]:
        copy = Site.create(self.site.directory / f"copy-{number}")
        shutil.copytree(self.site.data, copy.data)
        subprocess.run([self.seedlog, "import", "--config", copy.properties], check=True, stdout=subprocess.DEVNULL)
        with self.serve(copy):
            lines = self.dump(copy)
        shutil.rmtree(copy.data)
        return lines

    def round(self, number: int, kafka: subprocess.Popen[bytes], chance: random.Random) -> list[str]:
        """Returns what Seedlog serves from the directory as Kafka left it."""
        suffix, stop = f"-{number}", signal.SIGTERM if number % 3 == 2 else signal.SIGKILL
        command = self.java("run", self.site, suffix)
        with ExitStack() as stack:
            java = stack.enter_context(subprocess.Popen(command, cwd=self.site.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            stack.callback(java.kill)
            assert java.stdout and java.stdout.readline() == b"running\n"
            librdkafka = Librdkafka(self.site, self.version, suffix)
            time.sleep(chance.uniform(2, 5))
            kafka.send_signal(stop)
            kafka.wait(60)

            hashes, served = self.site.hashes(), self.dump_imported_copy(number)
            with self.serve(self.site):
                before = len(librdkafka.acknowledged)
                time.sleep(2)
                librdkafka.verify()
                verdict, _ = java.communicate(b"\n", 300)
                assert java.returncode == 0 and 0 < before < len(librdkafka.acknowledged)

        assert self.site.hashes() == hashes, "Kafka's files have changed"
        print(f"Kafka {self.version}, round {number}, {stop.name}: {verdict.decode().strip()}; {len(served)} lines to compare")
        return served

    def check_accident(self) -> None:
        """Kafka gives up beside an import, which then still starts."""
        with self.kafka() as kafka:
            assert kafka.wait(120) != 0
        with self.serve(self.site):
            pass

    def check_return_is_noticed(self, aside: Path) -> None:
        aside.rename(self.site.data / IMPORTED)
        start = subprocess.run([self.seedlog, "start", "--config", self.site.properties], capture_output=True, text=True, timeout=60)
        assert start.returncode == 1 and "have changed since the import" in start.stderr, start.stderr

    def run(self, rounds: int, chance: random.Random) -> None:
        self.format()
        served: list[str] = []
        aside = self.site.directory / IMPORTED
        for number in range(rounds + 1):
            with self.kafka() as kafka:
                self.site.await_port(kafka)
                if served:
                    compare(self.dump(self.site), served, number - 1)
                if number == rounds:
                    break
                served = self.round(number, kafka, chance)
            if number == rounds - 1:
                self.check_accident()
            shutil.rmtree(aside, ignore_errors=True)
            (self.site.data / IMPORTED).rename(aside)
        self.check_return_is_noticed(aside)

    def write_fixture(self, archive: Path) -> None:
        self.format()
        with self.kafka() as kafka:
            self.site.await_port(kafka)
            subprocess.run(self.java("fixture", self.site), check=True)

        # Preallocated indexes stay too long for their segments, but need not fill the tests' disks.
        for index in self.site.data.glob("*/*index"):
            os.truncate(index, min(index.stat().st_size, 1200))
        with tarfile.open(archive, "w:gz") as tar:
            tar.add(self.site.data, ".", filter=without_owner)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("seedlog", "clients", "work"):
        parser.add_argument(name, type=Path)
    parser.add_argument("--kafka", nargs="+", default=["4.4.0:10", "3.3.2:6", "3.9.1:4"], metavar="VERSION:ROUNDS")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--fixture", type=Path, help="only archive a killed Kafka's directory there")
    args = parser.parse_args()
    print(f"seed {args.seed}")

    for version, rounds in (entry.split(":") for entry in args.kafka):
        fetch = subprocess.run([".ci/kafka-jars"], env={**os.environ, "KAFKA_VERSION": version}, stdout=subprocess.PIPE, check=True)
        jars = Path(fetch.stdout.decode().strip()) / "jars"
        stage = Stage(args.seedlog.resolve(), args.clients, version, jars, Site.create(args.work / version))
        if args.fixture:
            return stage.write_fixture(args.fixture)
        stage.run(int(rounds), random.Random(args.seed))


if __name__ == "__main__":
    main()
