"""Reads LLVM's coverage mapping and raw profiles.

`llvm-cov` would read the whole mapping again for each of a thousand runs. Here a region becomes a sum of counters once.
"""

import hashlib
import struct
import subprocess
import tempfile
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path

PROFILE_VERSION = 10
MAPPING_VERSION = 6
FUNCTION_BYTES = 64

Position = tuple[int, int]
"""A line and a column, from 1."""
Terms = Counter[int]
"""The factor of each counter in a region's execution count."""


class Profile:
    """The `.profraw` file of one process."""

    def __init__(self, path: Path) -> None:
        data = path.read_bytes()
        header = struct.unpack_from("<16q", data)
        _, version, ids_bytes, functions, padding, counters = header[:6]
        if version & 0xFFFFFFFF != PROFILE_VERSION:
            raise SystemExit(f"{path} has profile format {version & 0xFFFFFFFF}; only {PROFILE_VERSION} is supported")
        start = 8 * len(header) + ids_bytes
        end = start + functions * FUNCTION_BYTES
        self._functions, self._delta = data[start:end], header[10]
        self.counters = data[end + padding :][: 8 * counters]

    def first_counters(self) -> dict[tuple[int, int], list[int]]:
        """Returns the first counter of each copy of a function, by the hashes of its name and body."""
        found = defaultdict(list)
        for index, (name, body, pointer) in enumerate(struct.iter_unpack("<QQq40x", self._functions)):
            found[name, body].append((pointer - self._delta + index * FUNCTION_BYTES) // 8)
        return found


def regions(binary: Path, profile: Profile) -> dict[str, dict[Position, Terms]]:
    """Returns the regions by file and start, summed over the instances of generic functions."""
    tables, first_counters = dict(_file_tables(_section(binary, "__llvm_covmap"))), profile.first_counters()
    found: dict[str, dict[Position, Terms]] = defaultdict(lambda: defaultdict(Counter))
    data, at = _section(binary, "__llvm_covfun"), 0
    while at < len(data):
        name, size, body, table = struct.unpack_from("<QIQQ", data, at)
        at += 28
        for file, position, terms in _function(iter(data[at : at + size]), first_counters.pop((name, body), [])):
            found[tables[table][file]][position].update(terms)
        at = _aligned(at + size)
    return found


def _function(data: Iterator[int], first_counters: list[int]) -> Iterator[tuple[int, Position, Terms]]:
    files = [_number(data) for _ in range(_number(data))]
    expressions = [(_number(data), _number(data)) for _ in range(_number(data))]

    def terms(code: int) -> Terms:
        tag, index = code & 3, code >> 2
        if tag == 0:
            return Counter()
        if tag == 1:
            return Counter(first + index for first in first_counters)
        left, right = map(terms, expressions[index])
        (left.subtract if tag == 2 else left.update)(right)
        return left

    for file in files:
        line = 0
        for _ in range(_number(data)):
            code, lines, column, _, _ = (_number(data) for _ in range(5))
            assert code & 3 or code == 0, "rustc emits only code regions"
            line += lines
            yield file, (line, column), terms(code)


def _file_tables(data: bytes) -> Iterator[tuple[int, list[str]]]:
    at = 0
    while at < len(data):
        _, size, _, version = struct.unpack_from("<4I", data, at)
        if version != MAPPING_VERSION:
            raise SystemExit(f"the binary has coverage mapping format {version}; only {MAPPING_VERSION} is supported")
        table = data[at + 16 : at + 16 + size]
        names = iter(table)
        count, _, compressed_bytes = (_number(names) for _ in range(3))
        if compressed_bytes:
            names = iter(zlib.decompress(bytes(names)))
        paths = [bytes(next(names) for _ in range(_number(names))).decode() for _ in range(count)]
        yield int.from_bytes(hashlib.md5(table).digest()[:8], "little"), paths
        at = _aligned(at + 16 + size)


def _section(binary: Path, name: str) -> bytes:
    with tempfile.TemporaryDirectory() as scratch:
        subprocess.run(["objcopy", f"--dump-section={name}={scratch}/section", binary, f"{scratch}/copy"], check=True)
        return Path(scratch, "section").read_bytes()


def _number(data: Iterator[int]) -> int:
    """Reads an unsigned LEB128."""
    byte = next(data)
    return byte if byte < 0x80 else byte & 0x7F | _number(data) << 7


def _aligned(at: int) -> int:
    return at + -at % 8
