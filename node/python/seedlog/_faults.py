"""The client of the HTTP API of `seedlog dev --faults`."""

import json
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any, TypedDict

from ._binary import SeedlogError

_TIMEOUT_SECONDS = 30
_OPTIONS = ("broker", "api", "client_id", "topic", "error_code", "nth", "times", "duration_ms")


class FaultOptions(TypedDict, total=False):
    """Selects the requests that trigger a fault, and its length."""

    api: str
    """Matches only this API, by its name in Kafka's protocol guide."""
    client_id: str
    """Matches only this `client.id`."""
    topic: str
    """Matches only the Produce, OffsetCommit and TxnOffsetCommit requests that have this topic."""
    error_code: str
    """The error of `reject_produce`, such as `NOT_ENOUGH_REPLICAS`."""
    nth: int
    """Starts at the nth match from now; the default is 1."""
    times: int
    """The number of hits; by default a drop hits one request, and a hold all."""
    duration_ms: int
    """Ends this long after the first hit; by default it lasts until it is healed."""


class FaultApi:
    def __init__(self, address: str) -> None:
        self._address = address
        self._last_forgotten_id = 0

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

    def recent(self) -> list[dict[str, Any]]:
        """Returns the faults since the last `reset`."""
        return [each for each in self.call("GET", "/faults") if each["id"] > self._last_forgotten_id]

    def reset(self) -> bool:
        """Heals all faults, and leaves them out of later reports. Returns whether there was a new one."""
        previous = self._last_forgotten_id
        self._last_forgotten_id = max((each["id"] for each in self.call("DELETE", "/faults")), default=previous)
        return self._last_forgotten_id != previous

    def report(self) -> str:
        try:
            return "\n".join(map(describe, self.recent()))
        except SeedlogError as error:
            # An error here would hide the test's own.
            return f"cannot list the faults: {error}"


def describe(fault: Mapping[str, Any]) -> str:
    options = "".join(f" {name}={fault[name]}" for name in _OPTIONS if fault.get(name) is not None and (name, fault[name]) != ("nth", 1))
    hits = {0: "never fired", 1: "fired once"}.get(fault["hits"], f"fired {fault['hits']} times")
    state = "ended" if fault["ended"] else "active" if fault["active"] else "waiting"
    return f"{fault['action']}{options}: {hits}, {state}"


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
