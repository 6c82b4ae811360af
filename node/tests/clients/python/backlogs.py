"""Applications that are healthy on a trickle, and never catch up with a backlog. BUG=1 selects the buggy form; see ../README.md."""

import signal
import sys
import time
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaException, Producer
from shapes import BUG, CLIENT, INSTANCE, Input, check, new_producer, send

WORK_SECONDS = 0.02
# The bug takes whatever has arrived.
BATCH_MAX = 100_000 if BUG else 50


def poll_interval() -> None:
    limits = {"session.timeout.ms": 10_000, "max.poll.interval.ms": 20_000}
    consumer = Consumer(CLIENT | limits | {"group.id": "backlogs", "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    producer = new_producer()
    consumer.subscribe(["in"])
    while True:
        batch = consumer.consume(BATCH_MAX, 0.5)
        for message in batch:
            check(message.error())
            time.sleep(WORK_SECONDS)
            send(producer, [message])
        producer.flush()
        try:
            if batch:
                consumer.commit(asynchronous=False)
        except KafkaException as error:
            print(error)


def transaction_timeout() -> None:
    producer = Producer(CLIENT | {"transactional.id": f"backlogs-{INSTANCE}", "transaction.timeout.ms": 20_000})
    producer.init_transactions()
    source = Input(size=BATCH_MAX)
    for batch in source:
        producer.begin_transaction()
        for message in batch:
            time.sleep(WORK_SECONDS)
            send(producer, [message])
        # librdkafka issue 5511, as in pipeline.py.
        signal.alarm(15)
        producer.send_offsets_to_transaction(source.offsets(), source.consumer.consumer_group_metadata())
        producer.commit_transaction()
        signal.alarm(0)


APPLICATIONS: dict[str, Callable[[], None]] = {"poll-interval": poll_interval, "transaction-timeout": transaction_timeout}
if __name__ == "__main__":
    APPLICATIONS[sys.argv[1]]()
