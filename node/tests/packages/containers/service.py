"""Runs a service, in the form that `docker-compose config` prints, as a container engine would."""

import json
import re
import subprocess
import uuid
from pathlib import Path

from pods import Network, sh
from runtime import Config, runc, write_spec

# The tests start containers again themselves, in place of `restart`.
KEYS = {"build", "command", "environment", "healthcheck", "networks", "ports", "restart", "stop_grace_period", "user", "volumes"}


def seconds(duration: str) -> int:
    return sum(int(count) * {"m": 60, "s": 1}[unit] for count, unit in re.findall(r"(\d+)(\D+)", duration))


class Container:
    """A new container with a new address. Only named volumes outlive it."""

    def __init__(self, network: Network, work: Path, name: str, service: dict) -> None:
        unsupported = {key for key, value in service.items() if value is not None} - KEYS
        assert not unsupported and list(service.get("networks", ["default"])) == ["default"], service
        self._network, self._name, self._service = network, name, service
        self._bundle = bundle = work / uuid.uuid4().hex[:12]
        for directory in ("rootfs", "upper", "work"):
            (bundle / directory).mkdir(parents=True)
        layers = "lowerdir=../image/rootfs,upperdir=upper,workdir=work"
        subprocess.run(["mount", "-t", "overlay", "-o", layers, "overlay", "rootfs"], cwd=bundle, check=True)

        config = Config(**json.loads((work / "image/image.json").read_text()))
        config.environment |= service["environment"]
        config.user = int(service.get("user", config.user))
        config.command = service.get("command") or config.command
        mounts = {path: bundle / f"volume-{index}" for index, path in enumerate(config.volumes)}
        mounts |= {it["target"]: work / f"volume-{it['source']}" for it in service["volumes"]}
        for target, source in mounts.items():
            # A new volume takes the owner, mode and files of the image's directory.
            if not source.exists():
                subprocess.run(["cp", "-a", bundle / f"rootfs{target}", source], check=True)

        self._namespace, address = network.attach()
        for host in (name, bundle.name):
            network.publish(host, address)
        write_spec(bundle, config, mounts, self._namespace)
        with open(work / f"{name}.log", "a") as log:
            self._process = subprocess.Popen(runc(bundle, "run"), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self._proxies = [
            subprocess.Popen(
                ["socat", f"TCP-LISTEN:{it['published']},bind={it['host_ip']},reuseaddr,fork", f"TCP:{address}:{it['target']}"],
                stderr=subprocess.DEVNULL,
            )
            for it in service["ports"]
        ]

    def shell(self, script: str, timeout: int = 60) -> subprocess.CompletedProcess[str]:
        assert self._process.poll() is None, f"{self._name} exited"
        return subprocess.run(
            runc(self._bundle, "exec", "/bin/sh", "-c", script), input="", capture_output=True, text=True, timeout=timeout
        )

    def is_healthy(self) -> bool:
        check = self._service["healthcheck"]
        form, script = check["test"]
        assert form == "CMD-SHELL"
        return self.shell(script, seconds(check.get("timeout", "30s"))).returncode == 0

    def stop(self) -> None:
        assert self._end("TERM") == 0, f"{self._name} did not stop cleanly"

    def kill(self) -> None:
        assert self._end("KILL") == 137

    def _end(self, signal: str) -> int:
        subprocess.run(runc(self._bundle, "kill", signal), check=True)
        status = self._process.wait(seconds(self._service.get("stop_grace_period", "10s")))
        for proxy in self._proxies:
            proxy.kill()
            proxy.wait()
        self._network.withdraw(self._name)
        sh(f"ip link delete {self._namespace}; ip netns delete {self._namespace}")
        return status
