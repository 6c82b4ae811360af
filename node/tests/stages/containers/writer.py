"""A librdkafka client that writes to every partition, measures stalls, and expects each acknowledged record back."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition

TOPIC = "orders"
PARTITIONS = 6
CREATE = ("topic", "create", TOPIC, "-p", str(PARTITIONS))
STALL_SECONDS_MAX = 5.0


class Writer:
    def __init__(self, bootstrap: str, security: dict[str, str] | None = None) -> None:
        self._settings = {"bootstrap.servers": bootstrap, "log_level": "2", **(security or {})}
        self._rounds = 0
        self._errors: list[str] = []
        # The longest time from a write to its acknowledgement, and when that write began.
        self._stall = (0.0, "")

    @contextmanager
    def writing(self, what: str, stall_seconds_max: float = STALL_SECONDS_MAX) -> Iterator[None]:
        """Writes throughout the block, and then reads everything that this writer has ever written."""
        producer = Producer({**self._settings, "enable.idempotence": True, "message.timeout.ms": 600_000})
        # The first write waits for connections and a producer id, which is no stall.
        self._write_round(producer)
        assert producer.flush(120) == 0, "the first records were not acknowledged"
        self._stall = (0.0, "")
        done = threading.Event()

        def write() -> None:
            while not done.wait(0.1):
                self._write_round(producer)
                producer.poll(0.02)

        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
        assert producer.flush(120) == 0 and not self._errors, self._errors[:5]
        self.check()
        seconds, began = self._stall
        print(f"{what}: all {self._rounds * PARTITIONS} records read; longest stall {seconds:.1f} s, from {began}")
        assert seconds <= stall_seconds_max, f"{what}: a partition stalled for {seconds:.1f} s, from {began}"

    def check(self) -> None:
        """Expects each partition to hold exactly its records, in order."""
        consumer = Consumer({**self._settings, "group.id": "checker", "enable.partition.eof": True, "check.crcs": True})
        consumer.assign([TopicPartition(TOPIC, it, OFFSET_BEGINNING) for it in range(PARTITIONS)])
        read: dict[int | None, list[bytes | None]] = {it: [] for it in range(PARTITIONS)}
        unfinished = set(read)
        while unfinished:
            message = consumer.poll(120)
            assert message is not None, f"cannot read partitions {unfinished}"
            error = message.error()
            if error is None:
                read[message.partition()].append(message.value())
            else:
                assert error.code() == KafkaError._PARTITION_EOF, error
                unfinished.discard(message.partition())
        consumer.close()
        expected = [b"%d" % it for it in range(self._rounds)]
        wrong = {partition: len(values) for partition, values in read.items() if values != expected}
        assert not wrong, f"each partition should have {self._rounds} records in order, but: {wrong}"

    def _write_round(self, producer: Producer) -> None:
        on_delivery = partial(self._on_delivery, time.monotonic(), time.strftime("%T"))
        for partition in range(PARTITIONS):
            producer.produce(TOPIC, b"%d" % self._rounds, partition=partition, on_delivery=on_delivery)
        self._rounds += 1

    def _on_delivery(self, sent: float, clock: str, error: KafkaError | None, _message: Message) -> None:
        self._stall = max(self._stall, (time.monotonic() - sent, clock))
        if error is not None:
            self._errors.append(str(error))


def assert_round_trip(address: str, transactional: bool) -> None:
    """Writes a record to a new topic, and reads it as a group."""
    producer = Producer({"bootstrap.servers": address} | ({"transactional.id": "shop"} if transactional else {}))
    if transactional:
        producer.init_transactions(60)
        producer.begin_transaction()
    producer.produce("drinks", b"tea")
    assert producer.flush(60) == 0
    if transactional:
        producer.commit_transaction(60)
    consumer = Consumer({"bootstrap.servers": address, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["drinks"])
    message = consumer.poll(60)
    assert message is not None and message.value() == b"tea"
    consumer.close()
