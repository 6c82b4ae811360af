"""A release of the chart, named kafka, in a namespace of its own."""

import json
import os
import socket
import subprocess
from pathlib import Path
from typing import Any

from commands import CHECKOUT, attempt, run, wait
from writer import CREATE, Writer

CHART = CHECKOUT / "node/deploy/helm"
IMAGE, OLD_IMAGE = "seedlog:1", "seedlog:old"
Object = dict[str, Any]


def old_chart() -> Path:
    """Returns the chart of the previous release, which the stage has unpacked."""
    return Path(os.environ["OLD_CHART"])


class Release:
    def __init__(self, namespace: str, work: Path) -> None:
        self.namespace = namespace
        self.work = work
        self.values: Object = {"image": IMAGE, "minReadySeconds": 0}
        self.bootstrap = f"kafka.{namespace}.svc.cluster.local:9092"

    def kubectl(self, *arguments: str, text: str = "") -> str:
        return run("kubectl", "-n", self.namespace, *arguments, text=text)

    def seedlog(self, *arguments: str, text: str = "", pod: int = 0) -> str:
        return self.kubectl("exec", "-i", f"kafka-{pod}", "--", "seedlog", *arguments, text=text)

    def helm(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        return attempt("helm", "-n", self.namespace, *arguments)

    def deploy(self, *flags: str, chart: Path = CHART, tool: str = "helm") -> None:
        """Installs or upgrades with `values`, by `helm` or by `apply`, and does not wait."""
        result = self.try_deploy(*flags, chart=chart, verb=("upgrade", "--install") if tool == "helm" else ("template",))
        assert result.returncode == 0, result.stderr
        if tool == "apply":
            self.kubectl("apply", "-f", "-", text=result.stdout)

    def try_deploy(self, *flags: str, chart: Path = CHART, verb: tuple[str, ...] = ("upgrade",)) -> subprocess.CompletedProcess[str]:
        (self.work / "values.json").write_text(json.dumps(self.values))
        return self.helm(*verb, "kafka", chart, "-f", self.work / "values.json", *flags)

    def start(self, chart: Path = CHART, tool: str = "helm") -> Writer:
        """Installs the chart, and returns a writer for a new topic."""
        self.deploy(chart=chart, tool=tool)
        self.await_rollout()
        # The previous chart's pods are ready before their names resolve.
        wait("the pods' names", lambda: all(self.is_reachable(it) for it in self.pods().values()))
        self.seedlog(*CREATE)
        return Writer(self.bootstrap)

    def get(self, *what: str) -> Object:
        found: Object = json.loads(self.kubectl("get", *what, "-o", "json"))
        return found

    def pods(self) -> dict[int, Object]:
        return {int(it["metadata"]["name"].removeprefix("kafka-")): it for it in self.get("pods")["items"]}

    def uids(self) -> dict[int, str]:
        return {index: pod["metadata"]["uid"] for index, pod in self.pods().items()}

    def log(self, pod: int) -> str:
        return attempt("kubectl", "-n", self.namespace, "logs", f"kafka-{pod}").stdout

    def is_reachable(self, pod: Object) -> bool:
        try:
            name = f"{pod['metadata']['name']}.kafka-nodes.{self.namespace}.svc.cluster.local"
            return bool(socket.gethostbyname(name) == pod["status"].get("podIP"))
        except OSError:
            return False

    def await_rollout(self) -> None:
        """Waits until exactly the wanted pods exist, each ready and with the current values."""

        def is_done() -> bool:
            stateful_set = self.get("statefulset", "kafka")
            status, pods = stateful_set["status"], self.pods().values()
            return (
                status.get("observedGeneration") == stateful_set["metadata"]["generation"]
                and len(pods) == stateful_set["spec"]["replicas"]
                and all(is_ready(it) and it["metadata"]["labels"]["controller-revision-hash"] == status["updateRevision"] for it in pods)
            )

        wait("the rollout", is_done, 600)

    def await_healthy(self) -> None:
        check = ("kubectl", "-n", self.namespace, "exec", "kafka-0", "--", "seedlog", "cluster", "status", "--check")
        wait("cluster status --check", lambda: attempt(*check).returncode == 0)

    def await_waiting(self, pod: int, reason: str) -> None:
        wait(f"kafka-{pod} to wait", lambda: any("preStop: waiting" in it and reason in it for it in self.log(pod).splitlines()))

    def delete(self, *pods: int) -> None:
        self.kubectl("delete", "pod", "--wait=false", *(f"kafka-{it}" for it in pods))

    def evict(self, pod: int) -> bool:
        """Returns whether the disruption budget allowed it. `kubectl drain` would also cordon the only node."""
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"kafka-{pod}"}})
        path = f"/api/v1/namespaces/{self.namespace}/pods/kafka-{pod}/eviction"
        result = attempt("kubectl", "create", "--raw", path, "-f", "-", text=eviction)
        assert result.returncode == 0 or "disruption budget" in result.stderr, result.stderr
        return result.returncode == 0

    def volume(self, pod: int) -> Path:
        name = self.get("pvc", f"data-kafka-{pod}")["spec"]["volumeName"]
        return Path(self.get("pv", name)["spec"]["local"]["path"])

    def break_volume(self, pod: int) -> Path:
        """Recreates a pod, which then cannot mount its volume. Pass the result to `repair_volume`."""
        volume = self.volume(pod)
        volume.rename(volume.with_suffix(".away"))
        self.kubectl("delete", "pod", f"kafka-{pod}")
        return volume

    def repair_volume(self, volume: Path) -> None:
        volume.with_suffix(".away").rename(volume)


def is_ready(pod: Object) -> bool:
    conditions = pod["status"].get("conditions", [])
    return "deletionTimestamp" not in pod["metadata"] and any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)
