"""Executes the last stage of the compose file's Dockerfile. An instruction or option that it does not know is an error.

Usage: build.py WORK CACHE BINARY. It reads WORK/compose.json and writes WORK/image. BINARY replaces the build stage's output.
"""

import json
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import asdict, replace
from pathlib import Path

from runtime import Config, runc, write_spec


def base(name: str, cache: Path) -> Path:
    """Returns an archive of the packages in Debian's image."""
    (suite,) = re.findall(r"^debian:(\w+)-slim$", name)
    archive, partial = cache / f"{suite}.tar", cache / "partial.tar"
    if not archive.exists():
        subprocess.run(["mmdebstrap", "--variant=minbase", "--hook-dir=/usr/share/mmdebstrap/hooks/merged-usr", suite, partial], check=True)
        partial.rename(archive)
    return archive


def build(context: Path, dockerfile: str, bundle: Path, cache: Path, binary: Path) -> Config:
    root, config = bundle / "rootfs", Config()

    def run(script: str) -> None:
        write_spec(bundle, replace(config, entrypoint=[], command=["/bin/sh", "-c", script]), {}, None)
        subprocess.run(runc(bundle, "run"), stdin=subprocess.DEVNULL, check=True)

    def copy(source: Path, target: str) -> None:
        path = root / Path(target).relative_to("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, path)

    name, *lines = (context / dockerfile).read_text().replace("\\\n", "").split("\nFROM ")[-1].splitlines()
    root.mkdir(parents=True)
    subprocess.run(["tar", "--numeric-owner", "-xf", base(name, cache), "-C", root], check=True)
    for line in lines:
        rest = line.partition(" ")[2]
        match shlex.split(line, comments=True):
            case [] | ["EXPOSE", _]:
                pass
            case ["RUN", *_]:
                run(rest)
            case ["COPY", "--from=build", "/source/target/dist/seedlog", target]:
                copy(binary, target)
            case ["COPY", option, source, target] if re.fullmatch(r"--chown=\w+", option):
                copy(context / source, target)
                run(f"chown {option.removeprefix('--chown=')}: {target}")
            case ["COPY", source, target]:
                copy(context / source, target)
            case ["USER", user]:
                config.user = int(user)
            case ["WORKDIR", path]:
                config.workdir = path
            case ["ENV", *assignments]:
                config.environment |= dict(it.split("=", 1) for it in assignments)
            case ["VOLUME", path]:
                config.volumes.append(path)
            case ["ENTRYPOINT", *_]:
                config.entrypoint = json.loads(rest)
            case ["CMD", *_]:
                config.command = json.loads(rest)
            case _:
                sys.exit(f"unsupported instruction: {line}")
    return config


def main(work: Path, cache: Path, binary: Path) -> None:
    source, *others = (it["build"] for it in json.loads((work / "compose.json").read_text())["services"].values())
    assert source.keys() == {"context", "dockerfile"} and all(it == source for it in others), "unsupported build section"
    config = build(Path(source["context"]), source["dockerfile"], work / "image", cache, binary)
    (work / "image/image.json").write_text(json.dumps(asdict(config)))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
