"""The fixtures, the `seedlog` marker and the report of a failure."""

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from . import _process
from ._cluster import Cluster

_MARKER = "seedlog(brokers=1, settings={}, schema_registry=False)"
_session_clusters: list[Cluster] = []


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


@pytest.fixture(scope="session")
def seedlog_session_options() -> dict[str, Any]:
    """The keyword arguments of the `Cluster` in `seedlog_session_cluster`. Override this fixture in the top `conftest.py`."""
    return {}


@pytest.fixture(scope="session")
def seedlog_session_cluster(seedlog_session_options: dict[str, Any], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Brokers that all tests share, with their topics and groups. Faults are healed after each test."""
    with Cluster(**{"directory": tmp_path_factory.getbasetemp(), **seedlog_session_options}) as cluster:
        _session_clusters.append(cluster)
        yield cluster
        _session_clusters.remove(cluster)


@pytest.fixture(autouse=True)
def _seedlog_heal() -> Iterator[None]:
    yield
    for cluster in _session_clusters:
        if cluster._api.reset():
            cluster.wait_until_healed()


# An old-style wrapper, which pytest 7 supports too.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport() -> Generator[None, Any]:
    """Adds the log and the faults of every running cluster, also those of wider fixtures, to the report of a failure."""
    report: pytest.TestReport = (yield).get_result()
    if report.failed:
        for each in _process.running:
            report.sections.append((f"Captured seedlog log {each.bootstrap_servers}", each.log()))
            # Another thread may still be starting this cluster.
            if each.bootstrap_servers and (faults := each.faults.report()):
                report.sections.append((f"Captured seedlog faults {each.bootstrap_servers}", faults))
