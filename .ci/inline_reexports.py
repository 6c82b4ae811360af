"""Prints a crate's rustdoc JSON as if the other crates in its directory were private modules of it.

cargo-semver-checks sees one crate at a time, and takes an item that has moved behind a re-export for a removed one.
"""

import argparse
import gc
import json
from pathlib import Path
from typing import Any

# The fields that hold an id, or a list of them.
ID_FIELDS = {"id", "parent", "items", "impls", "implementations", "fields", "variants", "tuple"}


class Ids:
    """Gives an item the same number in every crate that names it."""

    def __init__(self) -> None:
        self._numbers: dict[tuple[object, ...], int] = {}

    def of(self, crate: dict[str, Any], old: int | str) -> int:
        summary = crate["paths"].get(str(old))
        key = (summary["kind"], *summary["path"]) if summary else (id(crate), int(old))
        return self._numbers.setdefault(key, len(self._numbers))

    def renumber(self, crate: dict[str, Any], value: object, field: str = "") -> object:
        if isinstance(value, dict):
            return {key: self.renumber(crate, it, key) for key, it in value.items()}
        if isinstance(value, list):
            return [self.renumber(crate, it, field) for it in value]
        return self.of(crate, value) if isinstance(value, int) and field in ID_FIELDS else value


def merge(directory: Path, name: str, unhide: bool) -> dict[str, Any]:
    top: dict[str, Any] = json.loads((directory / f"{name}.json").read_text())
    files = [directory / f"{it['name']}.json" for it in top["external_crates"].values()]
    # A crate follows its dependencies, which have fewer of their own.
    crates = sorted((json.loads(it.read_text()) for it in files if it.exists()), key=lambda it: len(it["external_crates"]))
    ids = Ids()
    index: dict[int, object] = {}
    paths: dict[int, object] = {}
    for crate in [*crates, top]:
        for old, summary in crate["paths"].items():
            paths.setdefault(ids.of(crate, old), summary)
        for old, item in crate["index"].items():
            item["links"] = {}
            if unhide:
                item["attrs"] = [it for it in item["attrs"] if it != {"other": "#[doc(hidden)]"}]
            if crate is not top and item["id"] == crate["root"]:
                item["inner"]["module"]["is_crate"] = False
            index.setdefault(ids.of(crate, old), ids.renumber(crate, item))
    return top | {"root": ids.of(top, top["root"]), "index": index, "paths": paths}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("crate")
    parser.add_argument("--unhide", action="store_true", help="drop #[doc(hidden)]")
    arguments = parser.parse_args()
    # The cycle collector would scan millions of live objects again and again, and JSON has no cycles.
    gc.disable()
    print(json.dumps(merge(arguments.directory, arguments.crate, arguments.unhide)))
