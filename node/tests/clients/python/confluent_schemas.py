"""confluent-kafka's Avro, Protobuf and JSON serialisers. The jobs are described in ../README.md."""

import sys

import jobs
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

BOOTSTRAP, TOPIC = sys.argv[1:]
CONTEXT = SerializationContext(TOPIC, MessageField.VALUE)
producer = Producer({"bootstrap.servers": BOOTSTRAP})
consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": TOPIC, "enable.auto.commit": False})
consumer.assign([TopicPartition(TOPIC, 0, 0)])
consumed = {}


def register(job):
    with SchemaRegistryClient({"url": job["url"]}) as registry:
        return {"id": registry.register_schema(job["subject"], Schema.from_dict(job["schema"]))}


def produce(job):
    schema = Schema.from_dict(job["schema"])
    with SchemaRegistryClient({"url": job["url"]}) as registry:
        match job["format"]:
            case "AVRO":
                frame = AvroSerializer(registry, schema)(job["value"], CONTEXT)
            case "JSON":
                frame = JSONSerializer(schema, registry)(job["value"], CONTEXT)
            case "PROTOBUF":
                message = message_class(job["descriptors"])
                frame = ProtobufSerializer(message, registry)(message(**job["value"]), CONTEXT)
    reports = []
    producer.produce(TOPIC, frame, on_delivery=lambda *report: reports.append(report))
    producer.flush()
    [(error, record)] = reports
    assert not error, error
    return {"id": int.from_bytes(frame[1:5], "big"), "offset": record.offset()}


def consume(job):
    while job["offset"] not in consumed:
        record = consumer.poll()
        assert not record.error(), record.error()
        consumed[record.offset()] = record.value()
    frame = consumed[job["offset"]]
    with SchemaRegistryClient({"url": job["url"]}) as registry:
        match job["format"]:
            case "AVRO":
                value = AvroDeserializer(registry)(frame, CONTEXT)
            case "JSON":
                value = JSONDeserializer(None, schema_registry_client=registry)(frame, CONTEXT)
            case "PROTOBUF":
                message = ProtobufDeserializer(message_class(job["descriptors"]), schema_registry_client=registry)(frame, CONTEXT)
                value = json_format.MessageToDict(message, preserving_proto_field_name=True)
    return {"value": value}


def message_class(descriptors):
    """Returns the class that protoc would generate for the only message of the last file."""
    pool = descriptor_pool.DescriptorPool()
    for descriptor in descriptors:
        file = pool.AddSerializedFile(descriptor_pb2.FileDescriptorProto(**descriptor).SerializeToString())
    [message] = file.message_types_by_name.values()
    return message_factory.GetMessageClass(message)


jobs.serve(sys.modules[__name__])
