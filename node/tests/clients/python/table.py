"""A compacted topic as a table, with confluent-kafka on default settings."""

import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from application import lines


def send(producer: Producer, topic: str) -> None:
    results = []
    for line in lines():
        key, _, value = line.partition(b"=")
        producer.produce(topic, key=key, value=value or None, on_delivery=lambda error, _: results.append(error))
    producer.flush()
    for error in filter(None, results):
        raise KafkaException(error)


def write(bootstrap: str, topic: str) -> None:
    send(Producer({"bootstrap.servers": bootstrap}), topic)


def begin(bootstrap: str, topic: str) -> Producer:
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic})
    producer.init_transactions()
    producer.begin_transaction()
    send(producer, topic)
    return producer


def commit(bootstrap: str, topic: str) -> None:
    begin(bootstrap, topic).commit_transaction()


def keys(bootstrap: str, topic: str) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": topic, "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    table = {}
    while not (message := consumer.poll()).error():
        table[message.key().decode()] = message.value()
    if message.error().code() != KafkaError._PARTITION_EOF:
        raise KafkaException(message.error())
    print(*sorted(key for key, value in table.items() if value is not None), sep="\n")
    consumer.close()


{"write": write, "begin": begin, "commit": commit, "keys": keys}[sys.argv[1]](*sys.argv[2:])
