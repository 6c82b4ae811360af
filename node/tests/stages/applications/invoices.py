"""Turns Avro orders into Avro invoices. With BUG=1 it commits before its output is written."""

import json
import os

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

BOOTSTRAP = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
INVOICE = {"type": "record", "name": "Invoice", "fields": [{"name": "order", "type": "string"}, {"name": "cents", "type": "long"}]}


def check(error: KafkaError | None, _message: object = None) -> None:
    if error:
        raise KafkaException(error)


registry = SchemaRegistryClient({"url": os.environ["SCHEMA_REGISTRY_URL"]})
decode, encode = AvroDeserializer(registry), AvroSerializer(registry, json.dumps(INVOICE))
producer = Producer(BOOTSTRAP | {"enable.idempotence": True})
consumer = Consumer(BOOTSTRAP | {"group.id": "invoices", "enable.auto.commit": False, "auto.offset.reset": "earliest"})
consumer.subscribe(["in"])
while True:
    if (message := consumer.poll(1)) is None:
        continue
    check(message.error())
    order = decode(message.value(), SerializationContext("in", MessageField.VALUE))
    invoice = {"order": order["id"], "cents": 250 * order["quantity"]}
    # Without a key, only the encoded value has the id.
    producer.produce("out", encode(invoice, SerializationContext("out", MessageField.VALUE)), on_delivery=check)
    if os.environ.get("BUG") != "1":
        producer.flush()
    consumer.commit(message, asynchronous=False)
    producer.flush()
