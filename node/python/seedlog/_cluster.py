"""A cluster for one test or more."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from ._binary import SeedlogError, binary
from ._faults import Fault, FaultApi, FaultOptions
from ._process import DevProcess

if TYPE_CHECKING:
    from typing_extensions import Unpack as Keywords

_COMMAND_TIMEOUT_SECONDS = 120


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
        self._api = FaultApi(self._process.faults_address)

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
        """The value for a client's `schema.registry.url`: one URL per broker, comma-separated."""
        if self._process.schema_registry_url is None:
            raise SeedlogError("the schema registry is off; pass schema_registry=True")
        return self._process.schema_registry_url

    def close(self) -> None:
        """Stops the brokers and deletes their data. Raises `SeedlogError` if they had already exited."""
        self._process.close()

    def log(self) -> str:
        """Returns the last 500 lines of the running brokers' log."""
        return self._process.log()

    def run(self, *arguments: str, stdin: str = "") -> str:
        """Runs a `seedlog` command against this cluster, for at most 120 s, and returns its standard output."""
        command = [str(binary()), *arguments, f"--bootstrap-server={self.bootstrap_servers}"]
        # That file holds the credentials for another cluster.
        environment = {name: value for name, value in os.environ.items() if name != "SEEDLOG_COMMAND_CONFIG"}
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

    def drop_request(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Closes the connection instead of handling a request."""
        return self._inject("drop-request", broker, options)

    def drop_response(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Handles a request, and closes the connection instead of sending the response."""
        return self._inject("drop-response", broker, options)

    def reject_produce(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Fails a Produce request with INVALID_RECORD, which clients do not retry."""
        return self._inject("reject-produce", broker, options)

    def hold_request(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Delays requests until the fault ends."""
        return self._inject("hold-request", broker, options)

    def hold_response(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Delays responses until the fault ends."""
        return self._inject("hold-response", broker, options)

    def kill(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Stops a broker without a flush. It restarts on the same ports when the fault ends."""
        return self._inject("kill", broker, options)

    def pause(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Freezes a broker."""
        return self._inject("pause", broker, options)

    def partition(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Stalls the traffic between a broker and the other nodes. Clients still reach it."""
        return self._inject("partition", broker, options)

    def hold_replication(self, broker: int | None = None, **options: Keywords[FaultOptions]) -> Fault:
        """Keeps the other brokers from replicating from a broker, which keeps its leaderships."""
        return self._inject("hold-replication", broker, options)

    def heal_all(self) -> None:
        """Ends every fault."""
        self._api.call("DELETE", "/faults")

    def _inject(self, action: str, broker: int | None, options: FaultOptions) -> Fault:
        return Fault(self._api, self._api.call("POST", "/faults", {**options, "action": action, "broker": broker})["id"])


def _options(flag: str, settings: Mapping[str, object] | None) -> list[str]:
    return [f"{flag}={name}={str(value).lower() if isinstance(value, bool) else value}" for name, value in (settings or {}).items()]
