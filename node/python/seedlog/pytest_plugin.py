"""The `seedlog_cluster` fixture and the `seedlog` marker."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from . import _process
from ._cluster import Cluster

_MARKER = "seedlog(brokers=1, settings={}, schema_registry=False)"


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{_MARKER}: the options of seedlog_cluster")


@pytest.fixture
def seedlog_cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """New brokers for this test. Configure them with `@pytest.mark.seedlog(brokers=3, settings={...})`."""
    brokers = 1
    schema_registry = False
    settings: dict[str, object] = {}
    # The module's marker comes first, so that those of the class and the test override it.
    for marker in reversed(list(request.node.iter_markers("seedlog"))):
        if marker.args or marker.kwargs.keys() - {"brokers", "settings", "schema_registry"}:
            pytest.fail(f"the marker takes only these keyword arguments: {_MARKER}", pytrace=False)
        brokers = marker.kwargs.get("brokers", brokers)
        schema_registry = marker.kwargs.get("schema_registry", schema_registry)
        settings.update(marker.kwargs.get("settings") or {})
    with Cluster(brokers, settings, directory=tmp_path_factory.getbasetemp(), schema_registry=schema_registry) as cluster:
        yield cluster


# An old-style wrapper, which pytest 7 supports too.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport() -> Generator[None, Any, None]:
    """Adds the log of every running cluster, also those of wider fixtures, to the report of a failure."""
    report: pytest.TestReport = (yield).get_result()
    if report.failed:
        report.sections.extend((f"Captured seedlog log {each.bootstrap_servers}", each.log()) for each in _process.running)
