"""The client of the HTTP API of `seedlog dev --faults`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any, TypedDict

from ._binary import SeedlogError

_TIMEOUT_SECONDS = 30


class FaultOptions(TypedDict, total=False):
    """Selects the requests that trigger a fault, and its length."""

    api: str
    """Matches only this API, by its name in Kafka's protocol guide."""
    client_id: str
    """Matches only this `client.id`."""
    nth: int
    """Starts at the nth match from now; the default is 1."""
    times: int
    """The number of hits; by default a drop hits one request, and a hold all."""
    duration_ms: int
    """Ends this long after the first hit; by default it lasts until it is healed."""


class FaultApi:
    def __init__(self, address: str) -> None:
        self._address = address

    def call(self, method: str, path: str, body: Mapping[str, object] | None = None) -> Any:
        # urllib would send the request to the proxy in `http_proxy`.
        with closing(HTTPConnection(self._address, timeout=_TIMEOUT_SECONDS)) as connection:
            try:
                connection.request(method, path, None if body is None else json.dumps(body))
                response = connection.getresponse()
                document = json.load(response)
            except (OSError, HTTPException) as error:
                raise SeedlogError(f"the cluster is not running: {error}") from error
        if response.status >= 400:
            raise SeedlogError(document["error"])
        return document


class Fault:
    """An injected fault. Its properties show the current state, and a `with` block heals it on exit."""

    def __init__(self, api: FaultApi, fault_id: int) -> None:
        self._api = api
        self._path = f"/faults/{fault_id}"

    def __enter__(self) -> Fault:
        return self

    def __exit__(self, *_: object) -> None:
        self.heal()

    def __repr__(self) -> str:
        return f"<seedlog.Fault {self._path}>"

    def heal(self) -> None:
        """Ends the fault. A killed broker restarts; this does not wait for it."""
        self._api.call("DELETE", self._path)

    @property
    def hits(self) -> int:
        """The number of times that it has fired."""
        return int(self._field("hits"))

    @property
    def broker(self) -> int | None:
        """The first broker that it hit, or before that the broker that it is limited to."""
        broker: int | None = self._field("broker")
        return broker

    @property
    def active(self) -> bool:
        """Whether it has fired and has not ended."""
        return bool(self._field("active"))

    @property
    def ended(self) -> bool:
        """Whether it was healed, has expired or has used all its hits."""
        return bool(self._field("ended"))

    def _field(self, name: str) -> Any:
        return self._api.call("GET", self._path)[name]
