"""Stops Kafka under busy transactional librdkafka producers, imports its directory, and checks it against the producers' ledger.

Kafka can complete a transaction without its markers while it shuts down. After the import, or its refusal, no acknowledged
commit may be missing, and no aborted record may be readable.
"""

import argparse
import multiprocessing
import os
import random
import shutil
import subprocess
import threading
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from rounds import CLUSTER_ID, JAVA, Site, free_port

TOPIC, PARTITIONS, PRODUCERS = "payments", 4, 12
SETTINGS = """
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
log.dirs={data}
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=16
broker.heartbeat.interval.ms=300
log.cleaner.dedupe.buffer.size=4194304
log.index.size.max.bytes=65536
"""


def new_site(directory: Path, data: Path | None) -> Site:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    site = Site(directory, free_port())
    site.properties.write_text(SETTINGS.format(port=site.port, controller=free_port(), data=site.data))
    if data:
        shutil.copytree(data, site.data)
    return site


def client(site: Site) -> dict[str, str | int | float | bool]:
    return {"bootstrap.servers": f"127.0.0.1:{site.port}", "log_level": 0, "retry.backoff.ms": 5}


def transactional_producer(site: Site, index: int) -> Producer:
    producer = Producer({**client(site), "transactional.id": f"producer-{index}", "linger.ms": 0})
    producer.list_topics(TOPIC, 120)
    producer.init_transactions(120)
    return producer


def transact(site: Site, index: int, ledger: int) -> None:
    """Writes `NAME RECORDS STATE` to the ledger before each step that could change a transaction's outcome, and after a commit."""
    producer, chance = transactional_producer(site, index), random.Random()
    try:
        for number in range(1 << 30):
            name, partitions = f"{index}.{number}", chance.sample(range(PARTITIONS), chance.randint(1, 3))
            os.write(ledger, f"{name} {len(partitions)} aborted\n".encode())
            producer.begin_transaction()
            for partition in partitions:
                producer.produce(TOPIC, name, partition=partition)
            producer.flush()
            if chance.random() < 0.4:
                producer.abort_transaction()
                continue
            os.write(ledger, f"{name} {len(partitions)} in-doubt\n".encode())
            producer.commit_transaction()
            os.write(ledger, f"{name} {len(partitions)} committed\n".encode())
    except KafkaException:
        return


def load(site: Site) -> None:
    admin = AdminClient(client(site))
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)], request_timeout=180)[TOPIC].result()
    ledger = os.open(site.directory / "ledger", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    for index in range(PRODUCERS):
        threading.Thread(target=transact, args=(site, index, ledger)).start()
    threading.Event().wait()


@dataclass
class Entry:
    records: int
    state: str


def read_ledger(directory: Path) -> dict[str, Entry]:
    file = directory / "ledger"
    lines = file.read_text().splitlines() if file.exists() else []
    return {name: Entry(int(records), state) for name, records, state in map(str.split, lines)}


def stop_kafka(jars: Path, formatted: Path, volume: Path) -> None:
    """Leaves Kafka's directory and the ledger in `volume`."""
    site = new_site(volume.with_suffix(".running"), formatted)
    producers = multiprocessing.get_context("spawn").Process(target=load, args=(site,), daemon=True)
    with site.run("kafka", *JAVA, "-Xmx256m", "-cp", f"{jars}/*", "kafka.Kafka", site.properties) as kafka:
        site.await_port(kafka)
        producers.start()
        deadline = time.monotonic() + 300
        while sum(name.endswith(".10") for name in read_ledger(site.directory)) < PRODUCERS:
            assert producers.is_alive() and time.monotonic() < deadline, f"the producers do not get on; see {site.directory}"
            time.sleep(0.2)
        kafka.terminate()
        kafka.wait(300)
    producers.kill()
    producers.join()
    site.directory.rename(volume)


def contradict_last_outcomes(site: Site, ledger: dict[str, Entry]) -> None:
    """Ends one more transaction of each producer in each partition. Records that still lack a marker take its outcome."""
    for index in range(PRODUCERS):
        states = [entry.state for name, entry in ledger.items() if name.startswith(f"{index}.")]
        producer = transactional_producer(site, index)
        producer.begin_transaction()
        for partition in range(PARTITIONS):
            producer.produce(TOPIC, f"next.{index}", partition=partition)
        assert producer.flush(60) == 0

        # The last entry is the transaction that the stop interrupted.
        commits = states[-2] == "aborted"
        (producer.commit_transaction if commits else producer.abort_transaction)(60)
        ledger[f"next.{index}"] = Entry(PARTITIONS, "committed" if commits else "aborted")


def read_committed(site: Site) -> Counter[str]:
    """Reads up to a last plain record in each partition, which an open transaction would hold back."""
    producer = Producer(client(site))
    for partition in range(PARTITIONS):
        producer.produce(TOPIC, "end", partition=partition)
    assert producer.flush(60) == 0

    consumer = Consumer({**client(site), "group.id": "unused", "enable.auto.commit": False, "isolation.level": "read_committed"})
    consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
    read: Counter[str] = Counter()
    while read["end"] < PARTITIONS:
        message = consumer.poll(60)
        assert message and not message.error(), "a transaction still hangs"
        read[(message.value() or b"").decode()] += 1
    consumer.close()
    del read["end"]
    return read


def check(seedlog: Path, volume: Path, work: Path) -> str:
    site, ledger = new_site(work, volume / "data"), read_ledger(volume)
    hashes = site.hashes()
    result = subprocess.run([seedlog, "import", "--config", site.properties], capture_output=True, text=True, timeout=300)
    if result.returncode != 0:
        assert result.returncode == 1 and "cannot tell how" in result.stderr and "producer-" in result.stderr, result.stderr
        assert site.hashes() == hashes and not list(site.data.glob("seedlog.*")), "a refusal has changed the directory"
        return f"refused: {result.stderr.strip()}"

    with site.run("seedlog", seedlog, "start", "--config", site.properties) as process:
        site.await_port(process)
        contradict_last_outcomes(site, ledger)
        read = read_committed(site)
    allowed = {"committed": [1], "aborted": [0], "in-doubt": [0, 1]}
    wrong = {name: (entry, read[name]) for name, entry in ledger.items() if read[name] / entry.records not in allowed[entry.state]}
    assert not wrong and set(read) <= set(ledger), f"{volume}: these transactions have another outcome: {wrong}"
    return f"{len(ledger)} transactions are right; the import added {result.stdout.count('the import adds one')} markers"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("seedlog", "work"):
        parser.add_argument(name, type=Path)
    parser.add_argument("--stops", type=int, default=20)
    parser.add_argument("--only", choices=["stop", "check"], help="the volumes stay in the work directory, and are used again")
    args = parser.parse_args()
    work, volumes = args.work.resolve(), [args.work.resolve() / f"stop-{number}" for number in range(args.stops)]

    if args.only != "check":
        jars = Path(subprocess.run([".ci/kafka-jars"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()) / "jars"
        formatted = new_site(work / "formatted", None)
        tool = [*JAVA, "-cp", f"{jars}/*", "kafka.tools.StorageTool"]
        subprocess.run([*tool, "format", "-t", CLUSTER_ID, "-c", formatted.properties], check=True, capture_output=True)
        for volume in volumes:
            if not volume.exists():
                stop_kafka(jars, formatted.data, volume)
    if args.only != "stop":
        for volume in volumes:
            print(f"{volume.name}: {check(args.seedlog.resolve(), volume, work / 'check')}")


if __name__ == "__main__":
    main()
