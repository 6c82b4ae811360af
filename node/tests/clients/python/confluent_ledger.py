"""Writes and reads plain records, transactions and committed offsets. The commands are described in ../README.md."""

import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

GROUP = "ledger"
PARTITIONS = range(3)
TIMEOUT = 100


def check(error: KafkaError | None, _message: object) -> None:
    if error:
        raise KafkaException(error)


def send(producer: Producer, topic: str, prefix: str, count: int) -> None:
    for number in range(count):
        producer.produce(topic, f"{prefix}-{number}", partition=number % len(PARTITIONS), on_delivery=check)
    assert producer.flush(TIMEOUT) == 0


def write(bootstrap: str, topic: str, step: int) -> None:
    send(Producer({"bootstrap.servers": bootstrap}), topic, f"plain-{step}", 70)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP})
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": GROUP})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    send(producer, topic, f"aborted-{step}", 30)
    producer.abort_transaction(TIMEOUT)
    producer.begin_transaction()
    send(producer, topic, f"committed-{step}", 30)
    producer.send_offsets_to_transaction([TopicPartition(topic, 0, step)], consumer.consumer_group_metadata(), TIMEOUT)
    producer.commit_transaction(TIMEOUT)
    consumer.commit(offsets=[TopicPartition(topic, 1, step)], asynchronous=False)
    # Waits for the markers, so that the next reader sees the transaction.
    Producer({"bootstrap.servers": bootstrap, "transactional.id": GROUP}).init_transactions(TIMEOUT)


def read(bootstrap: str, topic: str) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP, "enable.auto.commit": False, "enable.partition.eof": True})
    for committed in consumer.committed([TopicPartition(topic, 0), TopicPartition(topic, 1)], TIMEOUT):
        print(f"offset-{committed.partition}-{committed.offset}")
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in PARTITIONS])
    unfinished = set(PARTITIONS)
    while unfinished:
        message = consumer.poll(TIMEOUT)
        assert message is not None, f"partitions {unfinished} are not readable"
        if message.error() is None:
            print(message.value().decode())
        elif message.error().code() == KafkaError._PARTITION_EOF:
            unfinished.discard(message.partition())


if __name__ == "__main__":
    if sys.argv[1] == "write":
        write(sys.argv[2], sys.argv[3], int(sys.argv[4]))
    else:
        read(sys.argv[2], sys.argv[3])
