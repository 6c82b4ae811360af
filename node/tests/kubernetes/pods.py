"""Runs the pods of a rendered StatefulSet in Linux namespaces, as a kubelet and a cluster DNS would."""

import http.client
import itertools
import os
import re
import shlex
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import yaml

CHART = Path(__file__).parents[2] / "deploy/helm"


def sh(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


def wait(what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 90
    while not is_done():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.2)


def render(work: Path) -> dict[tuple[str, str], dict]:
    """Returns the chart's objects by kind and name, with the values in `work`."""
    rendered = subprocess.check_output(
        ["helm", "template", "kafka", CHART, "--namespace", "shop", "--set", "image=seedlog", "--values", work / "values.yaml"]
    )
    return {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all(rendered)}


class Network:
    """A bridge and a hosts file. The caller must be in its own network and mount namespaces."""

    def __init__(self, work: Path) -> None:
        self._hosts = work / "hosts"
        self._names: dict[str, str] = {}
        self._numbers = itertools.count(2)
        self.publish("localhost", "127.0.0.1")
        sh(f"""mount --bind {shlex.quote(str(self._hosts))} /etc/hosts; mount --bind /dev/null /etc/resolv.conf
            mount -t tmpfs none /run; ip link set lo up
            ip link add pods type bridge; ip address add 10.9.0.1/24 dev pods; ip link set pods up""")

    def publish(self, name: str, address: str) -> None:
        self._names[name] = address
        self._write_hosts()

    def withdraw(self, name: str) -> None:
        del self._names[name]
        self._write_hosts()

    def _write_hosts(self) -> None:
        self._hosts.write_text("".join(f"{address} {name}\n" for name, address in self._names.items()))

    def attach(self) -> tuple[str, str]:
        """Returns a new network namespace and its address, which no other has had."""
        number = next(self._numbers)
        name, address = f"pod{number}", f"10.9.0.{number}"
        sh(f"""ip netns add {name}; ip link add {name} type veth peer name eth0 netns {name}; ip link set {name} master pods up
            ip -n {name} address add {address}/24 dev eth0; ip -n {name} link set eth0 up; ip -n {name} link set lo up""")
        return name, address


class Pod:
    def __init__(self, network: Network, work: Path, index: int) -> None:
        """Starts a pod of the chart with the values in `work`. Its name does not resolve to it yet."""
        objects = render(work)
        stateful_set = objects["StatefulSet", "kafka"]["spec"]
        service = objects["Service", stateful_set["serviceName"]]
        assert index < stateful_set["replicas"] and stateful_set["podManagementPolicy"] == "Parallel"
        assert service["spec"]["publishNotReadyAddresses"] and service["spec"]["clusterIP"] == "None"
        self._spec = stateful_set["template"]["spec"]
        (self._container,) = self._spec["containers"]
        self._network = network
        self.max_unavailable: int = objects["PodDisruptionBudget", "kafka"]["spec"]["maxUnavailable"]
        self.name = f"kafka-{index}.{stateful_set['serviceName']}.shop.svc.cluster.local"
        self._namespace, self._address = network.attach()

        sources = {it["metadata"]["name"]: work / f"{it['metadata']['name']}-{index}" for it in stateful_set["volumeClaimTemplates"]}
        for volume in self._spec["volumes"]:
            if "secret" in volume:
                sources[volume["name"]] = work / "secrets" / volume["secret"]["secretName"]
                continue
            sources[volume["name"]] = directory = work / f"{volume['name']}-{index}"
            directory.mkdir(exist_ok=True)
            for name, text in objects["ConfigMap", volume["configMap"]["name"]]["data"].items():
                (directory / name).write_text(text)
        script = f"hostname kafka-{index}; mount -t tmpfs none /var/lib; mount -t tmpfs none /run"
        for mount in self._container["volumeMounts"]:
            sources[mount["name"]].mkdir(exist_ok=True)
            script += f"; mount --mkdir --bind {shlex.quote(str(sources[mount['name']]))} {mount['mountPath']}"

        environment = {"PATH": os.environ["PATH"]}

        def expand(text: str) -> str:
            return re.sub(r"\$\((\w+)\)", lambda match: environment.get(match[1], match[0]), text)

        fields = {"metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
        for it in self._container["env"]:
            environment[it["name"]] = expand(it["value"]) if "value" in it else fields[it["valueFrom"]["fieldRef"]["fieldPath"]]
        for init in self._spec.get("initContainers", []):
            assert all(init[it] == self._container[it] for it in ("env", "volumeMounts"))
            script += f"; {shlex.join(map(expand, init['command']))}"
        isolation = ["nsenter", f"--net=/run/netns/{self._namespace}", "unshare", "--mount", "--uts"]
        command = [*isolation, "sh", "-ec", f'{script}; exec "$@"', "sh", *map(expand, self._container["command"])]
        with open(work / f"kafka-{index}.log", "a") as log:
            self._process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)

    def publish(self) -> None:
        self._network.publish(self.name, self._address)

    def exec(self, *command: str) -> None:
        subprocess.run(["nsenter", f"--target={self._process.pid}", "--net", "--mount", *command], check=True)

    def limit_inbound(self, rate: str) -> None:
        sh(f"tc qdisc add dev {self._namespace} root tbf rate {rate} burst 128kb latency 50ms")

    def passes(self, probe: str) -> bool:
        assert self._process.poll() is None, f"{self.name} exited"
        target = self._container[probe]["httpGet"]
        (port,) = (it["containerPort"] for it in self._container["ports"] if it["name"] == target["port"])
        connection = http.client.HTTPConnection(self._address, port, timeout=self._container[probe]["timeoutSeconds"])
        try:
            connection.request("GET", target["path"])
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()

    def wait_for(self, probe: str) -> None:
        wait(f"{probe} of {self.name}", lambda: self.passes(probe))

    def terminate(self) -> None:
        self._process.terminate()
        assert self._process.wait(self._spec["terminationGracePeriodSeconds"]) == 0
        self.kill()

    def kill(self) -> None:
        """Also removes the address, which is silent from then on."""
        self._process.kill()
        self._process.wait()
        sh(f"ip link delete {self._namespace}; ip netns delete {self._namespace}")
