"""Writes a copy of the core in which an environment variable switches off one guard."""

import re
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from tree_sitter import Node

from guards import Guard, Shape, find, function_of, parse, text, walk
from main import OTHER_CODE

LIBRARY = Path("core/src/lib.rs")
OFF_VARIABLE, LOG_VARIABLE = "SEEDLOG_GUARD_OFF", "SEEDLOG_GUARD_LOG"
SWITCH = f"""
use std::{{fs::OpenOptions, io::Write, sync::{{LazyLock, atomic::{{AtomicU32, Ordering}}}}}};

static OFF: LazyLock<Option<usize>> = LazyLock::new(|| std::env::var("{OFF_VARIABLE}").ok()?.parse().ok());
static EFFECTS: [AtomicU32; 1 << 16] = [const {{ AtomicU32::new(0) }}; 1 << 16];

/// Logs a guard each time the number of its effects has doubled.
#[inline(never)]
pub(crate) fn pass(guard: usize, off_value: bool, value: bool) -> bool {{
    if value == off_value || *OFF == Some(guard) {{
        return off_value;
    }}
    if (EFFECTS[guard].fetch_add(1, Ordering::Relaxed) + 1).is_power_of_two() && let Ok(path) = std::env::var("{LOG_VARIABLE}") {{
        let mut log = OpenOptions::new().create(true).append(true).open(path).unwrap();
        log.write_all(format!("{{guard}}\\n").as_bytes()).unwrap();
    }}
    value
}}
"""
TEST_FILE = re.compile(r"\btests?(/|\.rs|_)|_tests\.rs")


@dataclass(frozen=True)
class Switch:
    number: int
    file: str
    line: int
    # It has no line number, so that a result outlasts edits elsewhere in the file.
    key: str


@dataclass(frozen=True)
class Edit:
    start: int
    # Of the edits at one byte, inner guards end first and begin last.
    rank: tuple[int, int]
    inserted: str
    deleted_bytes: int = 0


@dataclass(frozen=True)
class SwitchedCore:
    sources: dict[Path, bytes]
    switches: list[Switch]
    # The number of listed branches that can have no switch.
    fixed: int

    def write(self, directory: Path) -> None:
        """Leaves unchanged files alone, so that Cargo does not build them again."""
        for path, source in self.sources.items():
            copy = directory / path
            if not copy.exists() or copy.read_bytes() != source:
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(source)


def add_switches() -> SwitchedCore:
    sources = {path: path.read_bytes() for tree in ("core/src", "core/tests/unit") for path in Path(tree).rglob("*") if path.is_file()}
    roots = {path: parse(path.read_bytes()) for tree in ("core", "sim", "chaos-tests") for path in sorted(Path(tree, "src").rglob("*.rs"))}
    constant_names = _names_in_constants(list(roots.values()))
    switches: list[Switch] = []
    fixed = 0
    for path, root in roots.items():
        file = path.as_posix()
        if not file.startswith("core/src/"):
            continue
        # A switch reads the environment, which a `const fn` cannot.
        keywords = [_const_keyword(node) for node in walk(root) if node.type == "function_item" and _name(node) not in constant_names]
        edits = [Edit(keyword.start_byte, (0, 0), "", len("const")) for keyword in keywords if keyword]
        guards, unswitched = ([], 0) if file.startswith(OTHER_CODE) or TEST_FILE.search(file) else find(root, path.read_text())
        fixed += unswitched
        seen: Counter[str] = Counter()
        for guard in guards:
            function = function_of(guard.node)
            if function and _const_keyword(function) and _name(function) in constant_names:
                fixed += 1
                continue
            key = f"{_name(function)}: {_describe(guard)}"
            seen[key] += 1
            edits += _switch(guard, len(switches))
            switches.append(Switch(len(switches), file, guard.node.start_point.row + 1, key + f" ({seen[key]})" * (seen[key] > 1)))
        sources[path] = _apply(sources[path], edits)
    sources[LIBRARY.with_name("switch.rs")] = SWITCH.encode()
    sources[LIBRARY] = b"#![allow(warnings)] " + sources[LIBRARY] + b"mod switch;\n"
    return SwitchedCore(sources, switches, fixed)


def _describe(guard: Guard) -> str:
    return f"skip {text(guard.node.parent)}" if guard.shape is Shape.ARM else f"{str(guard.off_value).lower()} for {text(guard.node)}"


def _switch(guard: Guard, number: int) -> list[Edit]:
    call = f"crate::switch::pass({number}, {str(guard.off_value).lower()}, "
    before, after = {
        Shape.EXPRESSION: (call, ")"),
        Shape.LET_CHAIN: ("", f" && {call}true)"),
        Shape.ARM: (f"if {call}true) {{ ", " }"),
    }[guard.shape]
    if guard.shape is Shape.ARM and guard.node.parent and not text(guard.node.parent).endswith(","):
        after += ","
    return [Edit(guard.node.start_byte, (1, number), before), Edit(guard.node.end_byte, (0, -number), after)]


def _apply(source: bytes, edits: list[Edit]) -> bytes:
    for edit in sorted(edits, key=lambda edit: (edit.start, edit.rank), reverse=True):
        source = source[: edit.start] + edit.inserted.encode() + source[edit.start + edit.deleted_bytes :]
    return source


def _names_in_constants(roots: list[Node]) -> set[str]:
    """Returns the names that constants use, directly or through a `const fn`."""
    uses: dict[str, set[str]] = {}
    names: set[str] = set()
    for node in (node for root in roots for node in walk(root)):
        if node.type in ("const_item", "static_item", "const_block"):
            names |= _calls(node)
        elif node.type == "function_item" and _const_keyword(node):
            uses.setdefault(_name(node), set()).update(_calls(node))
    while more := {callee for name in names for callee in uses.get(name, ())} - names:
        names |= more
    return names


def _calls(node: Node) -> set[str]:
    return set(re.findall(r"(\w+)(?:::<.*?>)?\(", text(node)))


def _const_keyword(function: Node) -> Node | None:
    modifiers = (word for child in function.children if child.type == "function_modifiers" for word in child.children)
    return next((word for word in modifiers if word.type == "const"), None)


def _name(function: Node | None) -> str:
    return text(function.child_by_field_name("name")) if function else ""
