"""Real Kafka-compatible brokers for tests, with scripted faults."""

from ._binary import SeedlogError, binary
from ._cluster import Cluster
from ._faults import Fault, FaultOptions
from ._record import Record

__all__ = ["Cluster", "Fault", "FaultOptions", "Record", "SeedlogError", "binary"]
