"""The clients of the soak test. Each is a generator that yields after every completed round."""

import itertools
import os
import socket
import subprocess

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

TIMEOUT = 60


def unique(prefix):
    return f"{prefix}-{os.urandom(8).hex()}"


def write(producer, topic, count, key=lambda number: None):
    results = []
    for number in range(count):
        producer.produce(topic, os.urandom(500), key(number), on_delivery=lambda error, _: results.append(error))
    producer.flush(TIMEOUT)
    assert results == [None] * count, f"{topic}: {set(map(str, results))}"


def retention_and_compaction(config, _):
    producer = Producer({**config, "enable.idempotence": True})
    while True:
        write(producer, "events", 200)
        write(producer, "table", 100, key=str)
        yield


def transactions(config, _):
    while True:
        producer = Producer({**config, "transactional.id": unique("txn"), "transaction.timeout.ms": 60_000})
        producer.init_transactions(TIMEOUT)
        for end in (producer.commit_transaction, producer.abort_transaction):
            producer.begin_transaction()
            write(producer, "events", 10)
            end(TIMEOUT)
        yield


def groups(config, _):
    for protocol in itertools.cycle(["classic", "consumer"]):
        settings = {"group.id": unique("group"), "group.protocol": protocol, "enable.auto.commit": False}
        consumer = Consumer({**config, **settings})
        consumer.subscribe(["^even.*"])
        record = consumer.poll(TIMEOUT)
        assert record is not None and not record.error(), record and record.error()
        consumer.commit(record, asynchronous=False)
        consumer.close()
        yield


def share_group(config, seedlog):
    command = [seedlog, "consume", "events", "--share-group", "workers", "-n", "5000", "-b", config["bootstrap.servers"]]
    while True:
        # The limit must also end a consumer that outlives this process.
        subprocess.run(["timeout", "-s", "KILL", str(TIMEOUT), *command], check=True, capture_output=True)
        yield


def topics(config, _):
    admin = AdminClient(config)
    while True:
        name = unique("topic")
        admin.create_topics([NewTopic(name, 3)])[name].result(TIMEOUT)
        write(Producer({**config, "enable.idempotence": True}), name, 20, key=str)
        admin.delete_topics([name])[name].result(TIMEOUT)
        yield


def connections(config, _):
    while True:
        for address in config["bootstrap.servers"].split(",") * 5:
            with socket.create_connection(address.split(":")) as connection:
                # The start of a Produce that never ends.
                connection.sendall((300_000).to_bytes(4, "big") + bytes(100_000))
        yield


ALL = [retention_and_compaction, transactions, groups, share_group, topics, connections]
