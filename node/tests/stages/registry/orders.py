"""An order's schema and the customer's schema that it references, in each format. A field's name makes each pair unique."""

import json


def schemas(format, field):
    """Returns the customer's subject, and the REST bodies of both schemas. All orders of a format are compatible."""
    subject, name, customer, order = {"AVRO": avro, "JSON": json_schema, "PROTOBUF": protobuf}[format](field)
    references = [{"name": name, "subject": subject, "version": 1}]
    return subject, {"schemaType": format, "schema": customer}, {"schemaType": format, "schema": order, "references": references}


def value(field):
    return {field: f"order {field}", "customer": {field: f"Zoë {field}"}}


def meaning(body):
    """Returns a REST body without its layout, which a registry may change."""
    format = body.get("schemaType", "AVRO")
    return format, body["schema"].split() if format == "PROTOBUF" else json.loads(body["schema"]), body.get("references", [])


def avro(field):
    def record(name, *fields):
        return json.dumps({"type": "record", "name": name, "fields": [{"name": field, "type": "string", "default": ""}, *fields]})

    return field, "Customer", record("Customer"), record("Order", {"name": "customer", "type": "Customer"})


def json_schema(field):
    def record(name, **properties):
        text = {"type": "string"}
        return json.dumps({"$id": name, "type": "object", "properties": {field: text, **properties}, "additionalProperties": text})

    return field, "customer.json", record("customer.json"), record("order.json", customer={"$ref": "customer.json"})


def protobuf(field):
    # confluent-kafka registers an import under its file name.
    file, head = f"{field}.proto", 'syntax = "proto3"; package shop;'
    customer = f"{head} message Customer {{ string {field} = 1; }}"
    return file, file, customer, f'{head} import "{file}"; message Order {{ string {field} = 1; .shop.Customer customer = 2; }}'


def descriptors(field):
    """Returns the files of `protobuf` as FileDescriptorProto fields."""
    file, head = f"{field}.proto", {"syntax": "proto3", "package": "shop"}
    text = {"name": field, "number": 1, "label": "LABEL_OPTIONAL", "type": "TYPE_STRING"}
    customer = {"name": "customer", "number": 2, "label": "LABEL_OPTIONAL", "type": "TYPE_MESSAGE", "type_name": ".shop.Customer"}
    return [
        {**head, "name": file, "message_type": [{"name": "Customer", "field": [text]}]},
        {**head, "name": "order.proto", "dependency": [file], "message_type": [{"name": "Order", "field": [text, customer]}]},
    ]
