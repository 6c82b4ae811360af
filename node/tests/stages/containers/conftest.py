"""Tests of the image and the chart. `.ci/long image kubernetes` runs them inside `.ci/local-kubernetes`."""

import os
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from commands import attempt, run
from release import Release


def pytest_configure() -> None:
    # Anywhere else, docker and kubectl would use the user's own engine and cluster.
    if not os.path.exists("/run/ready") or "LOCAL_KUBERNETES_CACHE" not in os.environ:
        raise pytest.UsageError("run these tests with .ci/long image or .ci/long kubernetes")


@pytest.fixture
def release(tmp_path: Path) -> Iterator[Release]:
    release = Release(f"shop-{uuid.uuid4().hex[:6]}", tmp_path)
    run("kubectl", "create", "namespace", release.namespace)
    run("kubectl", "label", "namespace", release.namespace, "pod-security.kubernetes.io/enforce=restricted")
    yield release
    (tmp_path / "events").write_text(release.kubectl("get", "events") + release.kubectl("get", "pods", "-o", "wide"))
    for pod in release.pods():
        (tmp_path / f"kafka-{pod}.log").write_text(release.log(pod))
    release.helm("uninstall", "kafka")
    attempt("kubectl", "delete", "namespace", release.namespace, "--wait=false")
