"""Imports unusual and partial volumes that Kafka has written, and tries the remedies that the refusals offer."""

import argparse
import os
import shutil
import signal
import subprocess
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)
from rounds import CLUSTER_ID, JAVA, Site, without_owner
from transactions import client, new_site

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true"
SUBNET_ACL = AclBinding(
    ResourceType.TOPIC, "secret", ResourcePatternType.LITERAL, "User:bob", "127.0.0.0/8", AclOperation.READ, AclPermissionType.ALLOW
)


@dataclass
class Volume:
    seedlog: Path
    jars: Path
    site: Site

    def configure(self, lines: str) -> None:
        with self.site.properties.open("a") as file:
            print(lines, file=file)

    def format(self, settings: str, *options: str, cluster_id: str = CLUSTER_ID) -> None:
        self.configure(settings)
        tool = [*JAVA, "-cp", f"{self.jars}/*", "kafka.tools.StorageTool"]
        subprocess.run([*tool, "format", "-t", cluster_id, "-c", self.site.properties, *options], check=True, capture_output=True)

    @contextmanager
    def broker(self, *command: str | Path, stop: signal.Signals = signal.SIGTERM) -> Iterator[None]:
        with self.site.run(Path(command[0]).name, *command, self.site.properties) as process:
            self.site.await_port(process)
            yield
            process.send_signal(stop)
            process.wait(120)

    @contextmanager
    def kafka(self, stop: signal.Signals = signal.SIGTERM) -> Iterator[None]:
        with self.broker(*JAVA, "-cp", f"{self.jars}/*", "kafka.Kafka", stop=stop):
            yield

    @contextmanager
    def imported(self, *options: str) -> Iterator[str]:
        """Imports and serves the volume, and yields the report. The import is gone afterwards."""
        result = self.run_import(*options)
        assert result.returncode == 0, result.stderr
        with self.broker(self.seedlog, "start", "--config"):
            yield result.stdout
        shutil.rmtree(self.site.data / "seedlog.imported")

    def run_import(self, *options: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.seedlog, "import", "--config", self.site.properties, *options], capture_output=True, text=True)

    def refuses(self, *texts: str) -> None:
        result = self.run_import()
        assert result.returncode == 1 and all(text in result.stderr for text in texts), result.stdout + result.stderr

    def cli(self, line: str) -> str:
        command = [str(self.seedlog), *line.split(), "-b", f"127.0.0.1:{self.site.port}", "--timeout-ms", "60000"]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=180).stdout

    def produce(self, topic: str, numbers: range, partitions: int = 1, timestamp: int = 0) -> None:
        """Writes each number as a batch of its own."""
        producer, errors = Producer({**client(self.site), "batch.num.messages": 1, "enable.idempotence": True}), []
        for number in numbers:
            text, partition = str(number), number % partitions
            producer.produce(topic, text, text, partition, timestamp=timestamp, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(120) == 0 and not any(errors), errors

    def read(self, topic: str) -> list[int]:
        return sorted(map(int, self.cli(f"consume {topic} --from-beginning --exit-at-end").split()))


def second_directory(volume: Volume, release: str) -> None:
    other = volume.site.directory / "other"
    volume.format(f"log.dirs={volume.site.data},{other}", "--release-version", release)
    with volume.kafka():
        volume.cli("topic create orders -p 4")
        volume.produce("orders", range(400), 4)
    volume.configure(f"log.dirs={volume.site.data}")
    volume.refuses("is missing", "--allow missing-records")
    with volume.imported("--allow", "missing-records"):
        assert len(volume.read("orders")) == 200

    for partition in other.glob("orders-*"):
        partition.rename(volume.site.data / partition.name)
    with volume.imported():
        assert volume.read("orders") == list(range(400))


def second_directory_that_the_metadata_lacks(volume: Volume) -> None:
    second_directory(volume, "3.6")


def second_directory_in_the_metadata(volume: Volume) -> None:
    second_directory(volume, "4.0")


def corrupt_batch(volume: Volume) -> None:
    volume.format("")
    with volume.kafka():
        volume.cli("topic create orders")
        volume.produce("orders", range(1000, 1400))
    with next(volume.site.data.glob("orders-0/*.log")).open("r+b") as segment:
        batch_bytes = os.fstat(segment.fileno()).st_size // 400
        segment.seek(10 * batch_bytes + 70)
        segment.write(b"?")
    volume.refuses("is corrupt", "offsets 10 to 10 are missing")
    with volume.imported("--allow", "missing-records"):
        assert volume.read("orders") == [number for number in range(1000, 1400) if number != 1010]

    with volume.kafka():
        volume.cli("topic describe orders")
        admin = AdminClient(client(volume.site))
        for result in admin.delete_records([TopicPartition("orders", 0, 11)], request_timeout=60).values():
            result.result()
    with volume.imported():
        assert volume.read("orders") == list(range(1011, 1400))


def killed_with_preallocation_retention_and_timestamps_in_seconds(volume: Volume) -> None:
    volume.format("log.preallocate=true\nlog.segment.bytes=1048576")
    with volume.kafka(signal.SIGKILL):
        for topic in ("orders", "seconds"):
            volume.cli(f"topic create {topic}")
        volume.produce("orders", range(100))
        volume.produce("seconds", range(10), timestamp=int(time.time()))
    with volume.imported() as report:
        assert "torn" not in report and "timestamps in seconds" in report, report
        assert volume.read("orders") == list(range(100))

    # Segments that retention has deleted are not missing.
    volume.configure("log.initial.task.delay.ms=100\nlog.retention.check.interval.ms=200")
    with volume.kafka(signal.SIGKILL):
        while (volume.site.data / "seconds-0" / f"{0:020}.log").exists():
            time.sleep(0.1)
        volume.produce("seconds", range(10, 12))
    with volume.imported():
        assert volume.read("seconds") == [10, 11]


def kafka_3(volume: Volume) -> None:
    cluster_id, acl = "ciWo7IWazngRchmPES6q5A==", "bob --operation read --topic secret"
    volume.format(AUTHORIZER, cluster_id=cluster_id)
    with volume.kafka():
        volume.cli("topic create orders")
        admin = AdminClient(client(volume.site))
        for result in admin.create_acls([SUBNET_ACL]).values():
            result.result()
    volume.refuses("127.0.0.0/8", "--allow changed-acls")
    with volume.imported("--allow", "changed-acls"):
        assert "127.0.0.0/8" in volume.cli("acl list")

    with volume.kafka():
        volume.cli(f"acl remove {acl} --host 127.0.0.0/8")
    with volume.imported() as report:
        assert cluster_id in volume.cli("cluster status") and "future timestamp" in report, report
        volume.produce("orders", range(1), timestamp=int(time.time() + 7200) * 1000)
        volume.cli("config delete log.message.timestamp.after.max.ms")


def share_group(volume: Volume) -> None:
    topic = "share.coordinator.state.topic"
    volume.format(f"{topic}.replication.factor=1\n{topic}.min.isr=1\n{topic}.num.partitions=3")
    with volume.kafka():
        volume.cli("topic create jobs -p 2 --config retention.ms=-1")
        volume.cli("config set --group workers share.auto.offset.reset=earliest")
        volume.produce("jobs", range(20), 2)
        first = volume.cli("consume jobs --share-group workers -n 7").split()
    with volume.imported():
        rest = volume.cli("consume jobs --share-group workers -n 13").split()
        assert sorted(map(int, first + rest)) == list(range(20)), (first, rest)


def archive(volume: Volume, path: Path) -> None:
    with tarfile.open(path, "w:gz") as tar:
        tar.add(volume.site.data, ".", filter=without_owner)


CASES = [
    (second_directory_that_the_metadata_lacks, "4.4.0"),
    (second_directory_in_the_metadata, "4.4.0"),
    (corrupt_batch, "4.4.0"),
    (killed_with_preallocation_retention_and_timestamps_in_seconds, "4.4.0"),
    (kafka_3, "3.9.1"),
    (share_group, "4.4.0"),
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("seedlog", "work"):
        parser.add_argument(name, type=Path)
    parser.add_argument("--only", default="", help="run the cases with this in their names")
    parser.add_argument("--fixture", type=Path, help="archive Kafka's directory of the last case there")
    args = parser.parse_args()

    for case, version in (it for it in CASES if args.only in it[0].__name__):
        fetch = subprocess.run([".ci/kafka-jars"], env={**os.environ, "KAFKA_VERSION": version}, stdout=subprocess.PIPE, check=True)
        site = new_site(args.work.resolve() / case.__name__, None)
        volume = Volume(args.seedlog.resolve(), Path(fetch.stdout.decode().strip()) / "jars", site)
        case(volume)
        print(f"Kafka {version}: {case.__name__} passed")
    if args.fixture:
        archive(volume, args.fixture)


if __name__ == "__main__":
    main()
