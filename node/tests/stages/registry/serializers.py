"""Confluent's Python serialisers, with the settings that use more of the registry than ids. `seedlog consume` decodes each record too."""

import json
import subprocess
from datetime import date
from decimal import Decimal
from urllib.request import Request, urlopen

from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

# The deserialisers reject a payload of under 6 bytes, even if its GUID is in a header.
VALUE = {"city": "Trondheim"}


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": it} for key, it in fields.items()]}


def message(name, *fields, **rest):
    fields = [{"name": it, "number": at, "type": "TYPE_STRING", "label": "LABEL_OPTIONAL"} for at, it in enumerate(fields, 1)]
    return {"name": name, "field": fields, **rest}


def message_class(root, name):
    pool = descriptor_pool.DescriptorPool()
    pool.Add(descriptor_pb2.FileDescriptorProto(name="a.proto", syntax="proto3", message_type=[root]))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


class Suite:
    def __init__(self, seedlog, node):
        self.seedlog, self.node, self.producer = seedlog, node, Producer({"bootstrap.servers": node.broker})

    def client(self):
        """Returns a client with an empty cache."""
        return SchemaRegistryClient({"url": self.node.url})

    def register(self, subject, **body):
        return self.client().register_schema(subject, Schema.from_dict(body))

    def round_trip(self, topic, format, schema, settings, value=VALUE, printed=VALUE):
        match format:
            case "AVRO":
                write, read = AvroSerializer(self.client(), schema, conf=settings), AvroDeserializer(self.client())
            case "JSON":
                write, read = JSONSerializer(schema, self.client(), conf=settings), JSONDeserializer(None, None, self.client())
            case "PROTOBUF":
                write, read = ProtobufSerializer(schema, self.client(), settings), ProtobufDeserializer(schema, None, self.client())
                value = schema(**value)
        context = SerializationContext(topic, MessageField.VALUE, [])
        frame = write(value, context)
        assert read(frame, context) == value, topic
        self.producer.produce(topic, frame, headers=context.headers)
        assert self.producer.flush(60) == 0
        command = [self.seedlog, "consume", topic, "--from-beginning", "-e", "--decode"]
        output = subprocess.check_output([*command, "-b", self.node.broker, "--schema-registry", self.node.url])
        assert json.loads(output.splitlines()[-1]) == printed, (topic, output)
        return context.headers or int.from_bytes(frame[1:5], "big")

    def nested_message_after_a_map_keeps_its_type(self):
        entry = message("TagsEntry", "key", "value", options={"map_entry": True})
        tags = {"name": "tags", "number": 1, "type": "TYPE_MESSAGE", "label": "LABEL_REPEATED", "type_name": ".Outer.TagsEntry"}
        outer = message("Outer", field=[tags], nested_type=[entry, message("Address", "city"), message("Other", "wrong")])
        headers = {"Content-Type": "application/json"}
        urlopen(Request(f"{self.node.url}/config/nested-value", b'{"normalize":true}', headers, method="PUT"), timeout=60).close()
        for registers in True, False:
            self.round_trip("nested", "PROTOBUF", message_class(outer, "Outer.Address"), {"auto.register.schemas": registers})

    def inlined_reference_finds_its_version(self):
        address, value = record("Address", city="string"), {"to": VALUE}
        self.register("address", schema=json.dumps(address))
        references = [{"name": "Address", "subject": "address", "version": 1}]
        id = self.register("inlined-value", schema=json.dumps(record("Order", to="Address")), references=references)
        for registers in False, True:
            schema = json.dumps(record("Order", to=address))
            assert self.round_trip("inlined", "AVRO", schema, {"auto.register.schemas": registers}, value, value) == id

    def guids_and_metadata_select_schemas(self):
        for format, text in [
            ("AVRO", json.dumps(record("Address", city="string"))),
            ("JSON", json.dumps({"title": "Address", "type": "object"})),
            ("PROTOBUF", 'syntax = "proto3"; message Address { string city = 1; }'),
        ]:
            schema = message_class(message("Address", "city"), "Address") if format == "PROTOBUF" else text
            [(name, guid)] = self.round_trip(f"guid-{format}", format, schema, {"schema.id.serializer": header_schema_id_serializer})
            assert (name, guid[0]) == ("__value_schema_id", 1)
            ids = [self.register(f"{format}-value", schema=text, schemaType=format, metadata={"properties": {"major": it}}) for it in "12"]
            settings = {"auto.register.schemas": False, "use.latest.with.metadata": {"major": "1"}}
            assert self.round_trip(format, format, schema, settings) == ids[0] != ids[1]

    def logical_types_print_as_written(self):
        price = {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}
        schema = json.dumps(record("Sale", price=price, day={"type": "int", "logicalType": "date"}))
        value = {"price": Decimal("-123456789012345678901.99"), "day": date(2026, 1, 31)}
        self.round_trip("logical", "AVRO", schema, {}, value, {key: str(it) for key, it in value.items()})

    def run(self):
        for test in [
            self.nested_message_after_a_map_keeps_its_type,
            self.inlined_reference_finds_its_version,
            self.guids_and_metadata_select_schemas,
            self.logical_types_print_as_written,
        ]:
            test()
            print(f"ok: {test.__name__}")
