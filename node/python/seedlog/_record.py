"""The records that `seedlog consume --json` prints."""

import json
from base64 import b64decode
from dataclasses import dataclass


@dataclass(frozen=True)
class Record:
    """A stored record. Its timestamp is in milliseconds since the Unix epoch."""

    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]


def parse_record(line: str) -> Record:
    fields = json.loads(line)
    headers = tuple(((_bytes(each["key"]) or b"").decode(errors="replace"), _bytes(each["value"])) for each in fields["headers"])
    return Record(fields["partition"], fields["offset"], fields["timestamp"], _bytes(fields["key"]), _bytes(fields["value"]), headers)


def _bytes(field: str | dict[str, str] | None) -> bytes | None:
    if field is None:
        return None
    return field.encode() if isinstance(field, str) else b64decode(field["base64"])
