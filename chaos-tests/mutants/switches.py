"""Writes a copy of the core that holds all mutants, and in which an environment variable switches one on."""

import re
import zlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from tree_sitter import Node

from operators import Mutation, mutations
from syntax import ancestors, attributes_of, name_of, parse, text, walk

LIBRARY = Path("core/src/lib.rs")
ON_VARIABLE, LOG_VARIABLE = "SEEDLOG_MUTANT", "SEEDLOG_MUTANT_LOG"
NUMBERS = 1 << 17
DESCRIPTION_CHARS_MAX = 90
SWITCH = f"""
use std::{{fs::OpenOptions, io::Write, sync::{{LazyLock, atomic::{{AtomicU32, Ordering::Relaxed}}}}}};

static ON: LazyLock<Option<usize>> = LazyLock::new(|| std::env::var("{ON_VARIABLE}").ok()?.parse().ok());
static EFFECTS: [AtomicU32; {NUMBERS}] = [const {{ AtomicU32::new(0) }}; {NUMBERS}];

/// The count of the mutant that is on stays 0, so it always takes the slow way.
#[inline(never)]
pub(crate) fn is_on(mutant: usize) -> bool {{
    let count = EFFECTS[mutant].load(Relaxed).wrapping_add(1);
    if count.is_power_of_two() {{
        if *ON == Some(mutant) {{
            return true;
        }}
        log(mutant);
    }}
    EFFECTS[mutant].store(count, Relaxed);
    false
}}

/// Logs a mutant each time the number of its effects has doubled.
#[cold]
fn log(mutant: usize) {{
    if let Ok(path) = std::env::var("{LOG_VARIABLE}") {{
        let mut log = OpenOptions::new().create(true).append(true).open(path).unwrap();
        log.write_all(format!("{{mutant}}\\n").as_bytes()).unwrap();
    }}
}}

#[inline]
pub(crate) fn choose(mutant: usize, mutated: bool, original: bool) -> bool {{
    original != (mutated != original && is_on(mutant))
}}

pub(crate) trait Extremes: PartialOrd + Sized {{
    fn switched_min<const MUTANT: usize>(self, other: Self) -> Self {{
        if (other < self) != (other != self && is_on(MUTANT)) {{ other }} else {{ self }}
    }}
    fn switched_max<const MUTANT: usize>(self, other: Self) -> Self {{
        if (other < self) != (other != self && is_on(MUTANT)) {{ self }} else {{ other }}
    }}
}}
impl<T: PartialOrd> Extremes for T {{}}
"""
TEST_FILE = re.compile(r"\btests?(/|\.rs|_)|_tests\.rs|/model\.rs")


@dataclass(frozen=True)
class Mutant:
    number: int
    file: str
    function: Node
    mutation: Mutation
    # It has no line number, so that a result outlasts edits elsewhere in the file.
    key: str

    @property
    def line(self) -> int:
        return self.mutation.node.start_point.row + 1

    @property
    def name(self) -> str:
        return f"{self.file.removeprefix('core/src/')} {self.key}"

    @cached_property
    def version(self) -> str:
        """What is known of a mutant holds only while its function is unchanged."""
        return f"{self.name} {zlib.crc32(self.function.text or b''):08x}"


@dataclass(frozen=True)
class Edit:
    start: int
    # Of the edits at one byte, inner mutants end first and begin last.
    rank: tuple[int, int]
    inserted: str
    deleted_bytes: int = 0


class SwitchedCore:
    def __init__(self, paths: list[str]) -> None:
        """Finds the mutants under these paths."""
        files = (path for tree in ("core/src", "core/tests/unit") for path in Path(tree).rglob("*") if path.is_file())
        self._sources = {path.as_posix(): path.read_bytes() for path in sorted(files)}
        self._numbers: set[int] = set()
        self._functions: dict[str, list[Node]] = {}
        for file, source in self._sources.items():
            if file.endswith(".rs"):
                self._functions[file] = [node for node in walk(parse(source)) if node.type == "function_item"]
        self._constant_names = _names_in_constants()
        selected = [file for file in self._functions if any(map(Path(file).is_relative_to, paths)) and not TEST_FILE.search(file)]
        self.mutants = [mutant for file in selected for mutant in self._mutants_of(file)]

    def write(self, directory: Path, mutants: list[Mutant]) -> None:
        """Leaves unchanged files alone, so that Cargo does not build them again."""
        edits: dict[str, list[Edit]] = {file: [] for file in self._sources}
        for order, mutant in enumerate(mutants):
            edits[mutant.file] += _edits(mutant, order)
        sources = {LIBRARY.with_name("switch.rs").as_posix(): SWITCH.encode()}
        for file, source in self._sources.items():
            import_line = b"use crate::switch::Extremes as _;\n" if edits[file] else b""
            # A switch reads the environment, which a `const fn` cannot.
            keywords = [_const_keyword(it) for it in self._functions.get(file, ()) if name_of(it) not in self._constant_names]
            removals = [Edit(keyword.start_byte, (0, 0), "", len("const")) for keyword in keywords if keyword]
            sources[file] = _apply(source, edits[file] + removals) + import_line
        sources[LIBRARY.as_posix()] = b"#![allow(warnings)] " + sources[LIBRARY.as_posix()] + b"mod switch;\n"

        for copy in list((directory / "core").rglob("*.rs")):
            if copy.relative_to(directory).as_posix() not in sources:
                copy.unlink()
        for file, source in sources.items():
            copy = directory / file
            if not copy.exists() or copy.read_bytes() != source:
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(source)

    def _mutants_of(self, file: str) -> Iterator[Mutant]:
        found: list[tuple[str, Node, Mutation]] = []
        for function in self._functions[file]:
            is_constant = _const_keyword(function) and name_of(function) in self._constant_names
            is_test = any(it in ("#[cfg(test)]", "#[test]") for item in (function, *ancestors(function)) for it in attributes_of(item))
            if not (is_constant or is_test or re.match("fmt$|assert_", name_of(function))):
                found += [
                    (f"{name_of(function)}: {it.description[:DESCRIPTION_CHARS_MAX].strip()}", function, it) for it in mutations(function)
                ]

        counts = Counter(key for key, _, _ in found)
        seen: Counter[str] = Counter()
        for key, function, mutation in found:
            seen[key] += 1
            # With the count, a new mutant of the same text cannot inherit the key of a harmless one.
            key += f" ({seen[key]} of {counts[key]})" * (counts[key] > 1)
            # An edit elsewhere keeps the number, so the compiler can reuse this function.
            number = zlib.crc32(f"{file} {key}".encode()) % NUMBERS
            while number in self._numbers:
                number = (number + 1) % NUMBERS
            self._numbers.add(number)
            yield Mutant(number, file, function, mutation, key)


def _edits(mutant: Mutant, order: int) -> Iterator[Edit]:
    mutation, number = mutant.mutation, str(mutant.number)
    yield Edit(mutation.node.start_byte, (1, order), mutation.before.replace("@", number))
    yield Edit(mutation.node.end_byte, (0, -order), mutation.after.replace("@", number))
    if mutation.replaced:
        token, replacement = mutation.replaced
        yield Edit(token.start_byte, (2, order), replacement.replace("@", number), token.end_byte - token.start_byte)


def _apply(source: bytes, edits: list[Edit]) -> bytes:
    for edit in sorted(edits, key=lambda edit: (edit.start, edit.rank), reverse=True):
        source = source[: edit.start] + edit.inserted.encode() + source[edit.start + edit.deleted_bytes :]
    return source


def _names_in_constants() -> set[str]:
    """Returns the names that constants use, directly or through a `const fn`."""
    uses: dict[str, set[str]] = {}
    names: set[str] = set()
    paths = (path for tree in ("core", "sim", "chaos-tests") for path in Path(tree, "src").rglob("*.rs"))
    for node in (node for path in paths for node in walk(parse(path.read_bytes()))):
        # A macro outside a function may define constants.
        is_macro = node.type in ("macro_invocation", "macro_definition") and all(it.type != "function_item" for it in ancestors(node))
        if is_macro or node.type in ("const_item", "static_item", "const_block"):
            names |= _calls(node)
        elif node.type == "function_item" and _const_keyword(node):
            uses.setdefault(name_of(node), set()).update(_calls(node))
    while more := {callee for name in names for callee in uses.get(name, ())} - names:
        names |= more
    return names


def _calls(node: Node) -> set[str]:
    return set(re.findall(r"(\w+)(?:::<.*?>)?\(", text(node)))


def _const_keyword(function: Node) -> Node | None:
    modifiers = (word for part in function.children if part.type == "function_modifiers" for word in part.children)
    return next((word for word in modifiers if word.type == "const"), None)
