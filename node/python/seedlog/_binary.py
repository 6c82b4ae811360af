"""Finds the `seedlog` binary."""

import os
import shutil
from importlib import metadata
from pathlib import Path


class SeedlogError(Exception):
    """A cluster did not start, a command failed, or a fault was rejected."""


def binary() -> Path:
    """Returns the binary that `SEEDLOG` names, or else the one of this package, or else the one on `PATH`."""
    name = os.environ.get("SEEDLOG") or _installed() or "seedlog"
    found = shutil.which(name)
    if found is None:
        raise SeedlogError(f"cannot find the executable {name!r}: install the seedlog wheel, or set SEEDLOG to the binary's path")
    return Path(found).absolute()


def _installed() -> str | None:
    # A virtual environment that is not activated is not on PATH.
    try:
        files = metadata.files("seedlog") or []
    except metadata.PackageNotFoundError:
        return None
    return next((os.path.normpath(str(file.locate())) for file in files if file.name == "seedlog"), None)
