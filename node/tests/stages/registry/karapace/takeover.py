"""Moves a registry from Karapace to Seedlog and back, and compares their responses each time."""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from servers import TIMEOUT_SECONDS, Servers

Json = dict[str, Any]
Responses = dict[str, tuple[int, Any]]


def avro(name: str, **types: object) -> Json:
    fields = [{"name": key, "type": ["null", it], "default": None} for key, it in types.items()]
    schema = {"type": "record", "name": name, "namespace": "shop", "fields": fields}
    return {"schema": json.dumps(schema)}


def protobuf(text: str) -> Json:
    return {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3";\npackage shop;\n{text}\n'}


def json_schema(**properties: Json) -> Json:
    schema = {"type": "object", "properties": properties, "additionalProperties": False}
    return {"schemaType": "JSON", "schema": json.dumps(schema)}


def refers(name: str, subject: str) -> Json:
    return {"references": [{"name": name, "subject": subject, "version": 1}]}


ADDRESS, MONEY = refers("shop.Address", "address"), refers("money.proto", "money")
INVOICE = """import "money.proto";
import "google/protobuf/timestamp.proto";
// One per order.
message Invoice {
  enum State { OPEN = 0; PAID = 1; }
  Money total = 1;
  oneof payer { string person = 2; string company = 3; }
  map<string, State> parts = 4;
  google.protobuf.Timestamp due = 5;
  %s
}"""
KARAPACE_SCHEMAS = [
    ("address", avro("Address", city="string")),
    ("orders", avro("Order", to="shop.Address") | ADDRESS),
    ("orders", avro("Order", to="shop.Address", count="int") | ADDRESS),
    ("address-copy", avro("Address", city="string")),
    ("keys", {"schema": '{"type": "string"}'}),
    ("money", protobuf("message Money { int64 cents = 1; }")),
    ("invoices", protobuf(INVOICE % "") | MONEY),
    ("invoices", protobuf(INVOICE % "string note = 6;") | MONEY),
    ("clicks", json_schema(url={"type": "string", "title": "Größe"})),
    ("clicks", json_schema(url={"type": "string"}, at={"type": "integer"})),
    *(("stock", avro("Stock", count=it)) for it in ("int", "long", "double")),
    ("retired", avro("Retired", count="int")),
    # The highest id belongs to a schema that is deleted permanently.
    ("erased", avro("Erased", count="int")),
]
KARAPACE_CHANGES = [
    ("PUT", "/config", {"compatibility": "BACKWARD_TRANSITIVE"}),
    ("PUT", "/config/orders", {"compatibility": "FULL"}),
    ("PUT", "/config/clicks", {"compatibility": "NONE"}),
    ("DELETE", "/config/clicks", None),
    ("DELETE", "/subjects/stock/versions/1", None),
    ("DELETE", "/subjects/stock/versions/1?permanent=true", None),
    ("DELETE", "/subjects/stock/versions/2", None),
    ("DELETE", "/subjects/retired", None),
    ("DELETE", "/subjects/erased", None),
    ("DELETE", "/subjects/erased?permanent=true", None),
]
SEEDLOG_SCHEMAS = [
    ("orders", avro("Order", to="shop.Address", count="int", note="string") | ADDRESS),
    ("invoices", protobuf(INVOICE % "string note = 6; bool sent = 7;") | MONEY),
    ("views", json_schema(page={"type": "string"})),
    ("draft", avro("Draft", count="int")),
]
SEEDLOG_CHANGES = [
    ("PUT", "/config/views", {"compatibility": "FORWARD"}),
    ("PUT", "/mode/views", {"mode": "READWRITE"}),
    ("DELETE", "/config/orders", None),
    ("DELETE", "/subjects/clicks/versions/1", None),
    ("DELETE", "/subjects/retired?permanent=true", None),
    ("DELETE", "/subjects/draft", None),
]

# Seedlog's error code or status where Karapace differs from the named class of Confluent's registry.
EXCEPTIONS = {
    # InMemoryCache: a permanently deleted schema is gone. Karapace still returns it by id.
    **{f"/schemas/ids/{number}{it}": 40403 for number in (10, 14) for it in ("", "/versions")},
    # SubjectVersionsResource: a soft-deleted version has a list of referrers.
    "/subjects/stock/versions/2/referencedby": 200,
    # ConfigResource: the global level applies to an unknown subject.
    "/config/erased?defaultToGlobal=true": 200,
}
TAKEOVER_EXCEPTIONS = EXCEPTIONS | {"/subjects/retired/versions/1/referencedby": 200}
RETURN_EXCEPTIONS = EXCEPTIONS | {
    "/schemas/ids/13": 40403,
    "/schemas/ids/13/versions": 40403,
    "/subjects/clicks/versions/1/referencedby": 200,
    "/subjects/draft/versions/1/referencedby": 200,
    "/config/retired?defaultToGlobal=true": 200,
}


def succeed(servers: Servers, method: str, path: str, body: Json | None = None) -> Any:
    status, response = servers.call(method, path, body)
    assert status == 200, (method, path, response)
    return response


def register(servers: Servers, schemas: list[tuple[str, Json]]) -> list[int]:
    return [succeed(servers, "POST", f"/subjects/{name}/versions", it)["id"] for name, it in schemas]


def observe(servers: Servers, schemas: list[tuple[str, Json]]) -> Responses:
    """Reads every id, version and setting, looks up each schema and registers the live ones again."""
    paths = ["/config", "/mode", "/subjects", "/subjects?deleted=true"]
    for number in range(1, len({it["schema"] for _, it in schemas}) + 1):
        paths += [f"/schemas/ids/{number}", f"/schemas/ids/{number}/versions"]
    names = [name for name, _ in schemas]
    for name in dict.fromkeys(names):
        base = f"/subjects/{name}/versions"
        paths += [f"/config/{name}?defaultToGlobal=true", base, f"{base}?deleted=true", f"{base}/latest"]
        for number in range(1, names.count(name) + 1):
            paths += [f"{base}/{number}{it}" for it in ("", "?deleted=true", "/referencedby")]
    responses = {path: servers.call("GET", path) for path in paths}
    for index, (name, schema) in enumerate(schemas):
        path = f"/subjects/{name}"
        found = responses[f"lookup {index} {name}"] = servers.call("POST", path, schema)
        # Karapace omits them from this response.
        found[1].pop("references", None)
        if found[0] == 200:
            responses[f"register {index} {name}"] = servers.call("POST", f"{path}/versions", schema)
    return responses


def meaning(body: Any) -> Any:
    """Drops wording, layout, the order of lists, and Karapace's extra field `compatibility`."""
    if isinstance(body, list):
        return sorted(json.dumps(it, sort_keys=True) for it in body)
    body = {key: it for key, it in body.items() if key not in ("message", "compatibility")}
    if text := body.get("schema"):
        body["schema"] = text.split() if body.get("schemaType") == "PROTOBUF" else json.loads(text)
    return body


def without_additions(body: Any, karapace: Any) -> Any:
    """Drops the fields that Confluent's responses have, where Karapace's lacks them."""
    if not isinstance(body, dict) or "guid" not in body:
        return body
    if "schema" not in karapace:
        return {"id": body["id"]}
    added = ("guid", "deleted", "subject", "version", "id")
    return {key: it for key, it in body.items() if key in karapace or not (key in added or it == "AVRO")}


def compare(title: str, karapace: Responses, seedlog: Responses, exceptions: dict[str, int]) -> bool:
    differences = {}
    for name in karapace | seedlog:
        (expected_status, expected), (status, body) = (it.get(name, (0, {})) for it in (karapace, seedlog))
        if (expected_status, meaning(expected)) != (status, meaning(without_additions(body, expected))):
            differences[name] = body["error_code"] if status >= 400 else status
    for name, _ in sorted(differences.items() ^ exceptions.items()):
        print(f"unexpected: {name}\n    Karapace: {karapace.get(name)}\n    Seedlog: {seedlog.get(name)}")
    print(f"{title}: {len(karapace)} responses, {len(differences)} differences, {len(exceptions)} expected")
    return differences == exceptions


def records(servers: Servers) -> str:
    consumer = Consumer({"bootstrap.servers": servers.bootstrap, "group.id": "fixture"})
    partition = TopicPartition("_schemas", 0, OFFSET_BEGINNING)
    consumer.assign([partition])
    _, count = consumer.get_watermark_offsets(partition, TIMEOUT_SECONDS)
    messages = consumer.consume(count, TIMEOUT_SECONDS)
    consumer.close()
    assert len(messages) == count
    pairs = [(it.key().decode(), None if it.value() is None else it.value().decode()) for it in messages]
    return "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in pairs)


def save(topic: str, karapace: Responses, seedlog: Responses) -> None:
    lines = [
        f"  {json.dumps(path)}: {json.dumps(body)}"
        for path, (status, body) in karapace.items()
        if path.startswith("/") and status == 200 and without_additions(seedlog[path][1], body) == body
    ]
    Path(__file__).with_name("schemas.jsonl").write_text(topic)
    Path(__file__).with_name("expected.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


def main(servers: Servers, saves: bool) -> bool:
    servers.restart_with_karapace()
    last_id = max(register(servers, KARAPACE_SCHEMAS))
    for change in KARAPACE_CHANGES:
        succeed(servers, *change)
    karapace, topic = observe(servers, KARAPACE_SCHEMAS), records(servers)

    servers.restart(registry=True)
    seedlog = observe(servers, KARAPACE_SCHEMAS)
    agrees = compare("to Seedlog", karapace, seedlog, TAKEOVER_EXCEPTIONS)
    if saves and agrees:
        save(topic, karapace, seedlog)
    ids = register(servers, SEEDLOG_SCHEMAS)
    assert ids == [last_id + 1 + it for it in range(len(ids))], (last_id, ids)
    for change in SEEDLOG_CHANGES:
        succeed(servers, *change)
    # Karapace needs the stored text: it counts the comments and redundant namespaces that the canonical form drops.
    stored = [(name, succeed(servers, "GET", f"/schemas/ids/{it}")) for (name, _), it in zip(SEEDLOG_SCHEMAS, ids, strict=True)]
    schemas = KARAPACE_SCHEMAS + stored
    seedlog = observe(servers, schemas)

    servers.restart_with_karapace()
    agrees &= compare("back to Karapace", observe(servers, schemas), seedlog, RETURN_EXCEPTIONS)
    assert register(servers, [("returns", avro("Return", count="int"))]) == [ids[-1] + 1]
    return agrees


if __name__ == "__main__":
    with TemporaryDirectory() as directory:
        running = Servers(sys.argv[1], Path(directory))
        try:
            sys.exit(0 if main(running, "--save" in sys.argv[2:]) else 1)
        finally:
            running.stop()
