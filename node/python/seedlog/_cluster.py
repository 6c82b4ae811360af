"""A cluster for one test or more."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Unpack

from ._binary import SeedlogError, binary
from ._faults import Fault, FaultOptions, describe
from ._process import DevProcess
from ._record import Record, parse_record

_COMMAND_TIMEOUT_SECONDS = 120
_POLL_SECONDS = 0.1
_BROKER_ACTIONS = ("kill", "pause", "partition", "hold-replication")


class Cluster:
    """Real brokers with ids from 1, on free loopback ports and in a temporary directory. They stop when this process ends."""

    def __init__(
        self,
        brokers: int = 1,
        settings: Mapping[str, object] | None = None,
        *,
        directory: Path | None = None,
        schema_registry: bool = False,
    ) -> None:
        """Starts the brokers with Kafka's broker `settings`, and waits until they are ready. Their data goes below `directory`."""
        self._process = DevProcess([f"--brokers={brokers}", *_options("--override", settings)], directory, schema_registry)
        self._api = self._process.faults

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<seedlog.Cluster {self.bootstrap_servers}>"

    @property
    def bootstrap_servers(self) -> str:
        """The value for a client's `bootstrap.servers`."""
        return self._process.bootstrap_servers

    @property
    def schema_registry_url(self) -> str:
        """The URL of the schema registry on broker 1."""
        return self.schema_registry_urls[0]

    @property
    def schema_registry_urls(self) -> list[str]:
        """One URL per broker. Join them with commas for a `schema.registry.url` that survives the loss of a broker."""
        if self._process.schema_registry_url is None:
            raise SeedlogError("the schema registry is off; pass schema_registry=True")
        return self._process.schema_registry_url.split(",")

    def close(self) -> None:
        """Stops the brokers and deletes their data. Raises `SeedlogError` if they had already exited."""
        self._process.close()

    def log(self) -> str:
        """Returns the last 500 lines of the running brokers' log."""
        return self._process.log()

    def run(self, *arguments: str, stdin: str = "") -> str:
        """Runs a `seedlog` command against this cluster, for at most 120 s, and returns its standard output."""
        return self._run_at(self.bootstrap_servers, *arguments, stdin=stdin)

    def _run_at(self, servers: str, *arguments: str, stdin: str = "") -> str:
        command = [str(binary()), *arguments, f"--bootstrap-server={servers}"]
        # These name the credentials and the registry of another cluster.
        environment = {name: value for name, value in os.environ.items() if name not in ("SEEDLOG_COMMAND_CONFIG", "SCHEMA_REGISTRY_URL")}
        if self._process.schema_registry_url is not None:
            environment["SCHEMA_REGISTRY_URL"] = self._process.schema_registry_url
        try:
            result = subprocess.run(
                command,
                input=stdin,
                env=environment,
                capture_output=True,
                encoding="utf-8",
                errors="replace",
                timeout=_COMMAND_TIMEOUT_SECONDS,
            )
        except subprocess.TimeoutExpired as error:
            raise SeedlogError(f"seedlog {' '.join(arguments)} did not exit within {_COMMAND_TIMEOUT_SECONDS} s") from error
        if result.returncode != 0:
            raise SeedlogError(f"seedlog {' '.join(arguments)} exited with status {result.returncode}:\n{result.stderr}")
        return result.stdout

    def create_topic(self, name: str, partitions: int = 1, configs: Mapping[str, object] | None = None) -> None:
        """Creates a topic with the default replication factor."""
        self.run("topic", "create", f"--topic={name}", f"--partitions={partitions}", *_options("--config", configs))

    def leader(self, topic: str, partition: int = 0) -> int:
        """Returns the id of a partition's leader. Raises `SeedlogError` if it has none."""
        [described] = json.loads(self.run("topic", "describe", f"--topic={topic}", "--json"))
        leaders = {each["partition"]: each["leader"] for each in described["partitions"]}
        if leaders.get(partition) is None:
            raise SeedlogError(f"{topic}-{partition} does not exist or has no leader")
        return int(leaders[partition])

    def read(self, topic: str) -> list[Record]:
        """Returns the records that a `read_committed` consumer gets now, by partition and offset."""
        # `splitlines` would also split at a Unicode line separator in a value.
        lines = self._consume(topic, "--from-beginning").split("\n")
        return sorted((parse_record(line) for line in lines if line), key=lambda record: (record.partition, record.offset))

    def wait_until_healed(self, timeout: float = 60) -> None:
        """Waits up to `timeout` seconds until every broker is ready and every ISR is full. Ends no fault."""
        _wait("the brokers did not heal", timeout, self._health_problems)

    def wait_until_consumed(self, group: str, topic: str, timeout: float = 60) -> None:
        """Waits up to `timeout` seconds until a group has committed every record of a topic."""
        _wait(f"group {group} did not consume {topic}", timeout, lambda: self._lags(group, topic))

    def drop_request(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Closes the connection instead of handling a request."""
        return self._inject("drop-request", broker, options)

    def drop_response(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Handles a request, and closes the connection instead of sending the response."""
        return self._inject("drop-response", broker, options)

    def reject_produce(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Fails a Produce request with `error_code`; by default INVALID_RECORD, which clients do not retry."""
        return self._inject("reject-produce", broker, options)

    def hold_request(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Delays requests until the fault ends."""
        return self._inject("hold-request", broker, options)

    def hold_response(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Delays responses until the fault ends."""
        return self._inject("hold-response", broker, options)

    def kill(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Stops a broker without a flush. It restarts on the same ports when the fault ends."""
        return self._inject("kill", broker, options)

    def pause(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Freezes a broker."""
        return self._inject("pause", broker, options)

    def partition(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Stalls the traffic between a broker and the other nodes. Clients still reach it."""
        return self._inject("partition", broker, options)

    def hold_replication(self, broker: int | None = None, **options: Unpack[FaultOptions]) -> Fault:
        """Keeps the other brokers from replicating from a broker, which keeps its leaderships."""
        return self._inject("hold-replication", broker, options)

    def heal_all(self) -> None:
        """Ends every fault."""
        self._api.call("DELETE", "/faults")

    def _consume(self, topic: str, *options: str) -> str:
        return self.run("consume", f"--topic={topic}", "--isolation-level=read_committed", "--exit-at-end", "--json", *options)

    def _health_problems(self) -> Iterator[str]:
        # The metadata shows a failure only after a timeout, so check the faults, and ask each broker itself.
        if active := [each for each in self._api.recent() if each["active"] and each["action"] in _BROKER_ACTIONS]:
            yield from map(describe, active)
            return
        for server in self.bootstrap_servers.split(","):
            yield from json.loads(self._run_at(server, "cluster", "status", "--json"))["problems"]

    def _lags(self, group: str, topic: str) -> Iterator[str]:
        [described] = json.loads(self.run("group", "describe", f"--group={group}", "--json"))
        field = "start_offset" if described["type"] == "share" else "committed_offset"
        committed = {each["partition"]: each[field] for each in described["offsets"] if each["topic"] == topic}
        # The group lists only the partitions that it owns or has committed.
        [described] = json.loads(self.run("topic", "describe", f"--topic={topic}", "--offsets", "--json"))
        for each in described["partitions"]:
            partition, start, end = each["partition"], each["start_offset"], each["end_offset"]
            if start is None or end is None:
                yield f"{topic}-{partition} is unavailable"
                continue
            offset = max(start, committed.get(partition) or 0)
            if offset < end and self._has_records(topic, partition, offset):
                yield f"{topic}-{partition} has lag {end - offset} (at offset {offset} of {end})"

    def _has_records(self, topic: str, partition: int, offset: int) -> bool:
        """Transaction markers and aborted records count as lag, but a consumer need not commit past them."""
        transactions = json.loads(self.run("transaction", "open", f"--topic={topic}", "--json"))
        if any(each["partition"] == partition for each in transactions):
            return True
        return bool(self._consume(topic, f"--partition={partition}", f"--offset={offset}", "--max-messages=1"))

    def _inject(self, action: str, broker: int | None, options: FaultOptions) -> Fault:
        return Fault(self._api, self._api.call("POST", "/faults", {**options, "action": action, "broker": broker})["id"])


def _wait(failure: str, timeout: float, check: Callable[[], Iterator[str]]) -> None:
    deadline = time.monotonic() + timeout
    while True:
        try:
            problems = "; ".join(dict.fromkeys(check()))
        except SeedlogError as error:
            # A broker may be restarting, or the group may not exist yet.
            problems = str(error)
        if not problems:
            return
        if time.monotonic() >= deadline:
            raise SeedlogError(f"{failure} within {timeout:g} s: {problems}")
        time.sleep(_POLL_SECONDS)


def _options(flag: str, settings: Mapping[str, object] | None) -> list[str]:
    return [f"{flag}={name}={str(value).lower() if isinstance(value, bool) else value}" for name, value in (settings or {}).items()]
