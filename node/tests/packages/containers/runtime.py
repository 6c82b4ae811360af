"""Runs a process under runc, with the capabilities that Docker grants by default."""

import json
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

CAPABILITIES = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"


@dataclass
class Config:
    """What a Dockerfile sets besides files."""

    user: int = 0
    workdir: str = "/"
    environment: dict[str, str] = field(default_factory=lambda: {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"})
    volumes: list[str] = field(default_factory=list)
    entrypoint: list[str] = field(default_factory=list)
    command: list[str] = field(default_factory=list)


def runc(bundle: Path, verb: str, *arguments: str) -> list[str]:
    """Returns a runc command for the container of a bundle."""
    options = ["--bundle", str(bundle)] if verb == "run" else []
    return ["runc", "--root", str(bundle / "state"), verb, *options, f"seedlog-{bundle.name}", *arguments]


def write_spec(bundle: Path, config: Config, mounts: dict[str, Path], network: str | None) -> None:
    """Describes a container on `bundle/rootfs`. Without the name of a network namespace, it shares the caller's."""
    path = bundle / "config.json"
    path.unlink(missing_ok=True)
    subprocess.run(["runc", "spec"], cwd=bundle, check=True)
    spec = json.loads(path.read_text())
    accounts = (line.split(":") for line in (bundle / "rootfs/etc/passwd").read_text().splitlines())
    group = next((int(it[3]) for it in accounts if int(it[2]) == config.user), 0)
    spec["hostname"] = bundle.name
    spec["root"]["readonly"] = False
    spec["process"] = {
        "user": {"uid": config.user, "gid": group},
        "cwd": config.workdir,
        "args": config.entrypoint + config.command,
        "env": [f"{name}={value}" for name, value in config.environment.items()],
        "capabilities": {kind: [f"CAP_{it}" for it in CAPABILITIES.split()] for kind in ("bounding", "effective", "permitted")},
    }
    spec["mounts"] += [{"destination": it, "source": it, "options": ["bind", "ro"]} for it in ("/etc/hosts", "/etc/resolv.conf")]
    spec["mounts"] += [{"destination": target, "source": str(source), "options": ["bind"]} for target, source in mounts.items()]
    spec["linux"]["namespaces"].remove({"type": "network"})
    if network:
        spec["linux"]["namespaces"].append({"type": "network", "path": f"/run/netns/{network}"})
    path.write_text(json.dumps(spec))
