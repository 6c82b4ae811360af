"""kafka-python on default settings."""

import sys

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer

from application import lines, on_sigterm, show


def topics(bootstrap: str) -> None:
    admin = KafkaAdminClient(bootstrap_servers=bootstrap)
    print(*admin.list_topics(), sep="\n")
    admin.close()


def produce(bootstrap: str, topic: str) -> None:
    producer = KafkaProducer(bootstrap_servers=bootstrap)
    for future in [producer.send(topic, key=line, value=line) for line in lines()]:
        future.get()
    producer.close()


def consume(bootstrap: str, topic: str, group: str) -> None:
    stopping = on_sigterm()
    consumer = KafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest")
    while not stopping.is_set():
        for records in consumer.poll(timeout_ms=1000).values():
            for record in records:
                show(record.partition, record.offset, record.value)
    consumer.close()


if __name__ == "__main__":
    {"topics": topics, "produce": produce, "consume": consume}[sys.argv[1]](*sys.argv[2:])
