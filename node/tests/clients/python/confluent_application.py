"""confluent-kafka on default settings."""

import os
import sys

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient

from application import lines, on_sigterm, show


def connection(bootstrap: str) -> dict[str, str]:
    with open(os.environ.get("CLIENT_CONFIG", os.devnull)) as file:
        return {"bootstrap.servers": bootstrap, **dict(line.strip().split("=", 1) for line in file)}


def topics(bootstrap: str) -> None:
    admin = AdminClient(connection(bootstrap))
    print(*admin.list_topics(timeout=5 if "CLIENT_CONFIG" in os.environ else -1).topics, sep="\n")


def produce(bootstrap: str, topic: str) -> None:
    producer = Producer(connection(bootstrap))
    results = []
    for line in lines():
        producer.produce(topic, key=line, value=line, on_delivery=lambda error, _: results.append(error))
    producer.flush()
    for error in filter(None, results):
        raise KafkaException(error)


def consume(bootstrap: str, topic: str, group: str) -> None:
    stopping = on_sigterm()
    settings = {**connection(bootstrap), "group.id": group, "auto.offset.reset": "earliest"}
    if "GROUP_PROTOCOL" in os.environ:
        settings["group.protocol"] = os.environ["GROUP_PROTOCOL"]
    consumer = Consumer(settings)
    consumer.subscribe([topic])
    while not stopping.is_set():
        message = consumer.poll(0.2)
        if message is None:
            continue
        if message.error():
            raise KafkaException(message.error())
        show(message.partition(), message.offset(), message.value())
    consumer.close()


if __name__ == "__main__":
    {"topics": topics, "produce": produce, "consume": consume}[sys.argv[1]](*sys.argv[2:])
