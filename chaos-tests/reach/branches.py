"""Finds the branches that fence, retry or recover, by the words in them. It relies on rustfmt's layout."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from counters import Position

KINDS = {
    "fence": r"fenc|stale|zombie|(?<![a-z])late(?![a-z])|supersed|outdated|depose|resign"
    r"|Not(Leader|Coordinator|Controller)|UnknownMemberId|Inconsistent(Topic|Cluster)"
    r"|Err\w*::\w*(Epoch|Generation|Sequence|TxnState|UpdateVersion|Ineligible|ProducerIdMapping|RecordState|VoterKey|SessionNotFound)",
    "retry": r"retr[yi]|back_?off|resend|requeue|(?<![a-z])again(?!st)|LoadInProgress|ConcurrentTransactions",
    "recover": r"recover|repair|rebuil[dt]|truncat|diverg|(set|put)_?aside|salvage|roll_?back",
}
_VERSION = r"(epoch|generation|incarnation|attempt|(?<!time)stamp|token|topic_id|directory_id|producer_id)"
COMPARES_VERSIONS = re.compile(rf"{_VERSION}[\w.()]* [<>!=]=? | [<>!=]=? [\w.()*&]*{_VERSION}")
LEAVES = re.compile(r"\b(return|continue|break|Err|ErrorCode)\b")
# Planted bugs and impossible states do not run in a correct broker.
NEVER_RUNS = re.compile(r"(?<![!\w.])[\w.()]*\.has\(Planted::(?![^{]*\|\|)|unreachable!|panic!")
TEXT = re.compile(r'"(?:\\.|[^"\\])*"|\'\\?"\'|//[^\n]*', re.DOTALL)


@dataclass(frozen=True)
class Branch:
    """A block behind `if`, `else` or `then`, or an arm of `match`."""

    kind: str
    start: Position
    last_line: int
    function: str
    text: str


def branches(source: str) -> Iterator[Branch]:
    lines = TEXT.sub(lambda text: re.sub(r"[^\n]", " ", text[0]), source).split("\n")
    function = ""
    for at, line in enumerate(lines):
        if name := re.search(r"\bfn (\w+)", line):
            function = name[1]
        if " => " not in line and not line.endswith("{"):
            continue
        column = line.index(" => ") + 4 if " => " in line else len(line) - 1
        condition = " ".join([*lines[_first_line(lines, at) : at], line[:column]])
        if not re.search(r"\b(if|else)\b| => |\.then\(", condition):
            continue
        last = at
        while not lines[last + 1].strip() or _indent(lines[last + 1]) > _indent(line):
            last += 1
        body = " ".join([line[column:], *_own_lines(lines[at + 1 : last + 1])])
        if kind := _kind(condition, body):
            yield Branch(kind, (at + 1, column + 1), last + 1, function, " ".join(f"{condition} {body}".split()))
        if re.match(r"\s*if ", condition) and lines[last + 1].strip() == "}" and _skips_stale_work(condition, body):
            # The implicit `else` is a region at the closing brace.
            yield Branch("fence", (last + 2, 1), last + 2, function, " ".join(f"else of {condition}".split()))


def _skips_stale_work(condition: str, body: str) -> bool:
    return bool(COMPARES_VERSIONS.search(condition) and not LEAVES.search(body) and not NEVER_RUNS.search(condition + body))


def _kind(condition: str, body: str) -> str | None:
    # An arm that only maps one name to another decides nothing.
    is_mapping = re.fullmatch(r"\s*(\w+::)[^=]* => ", condition) and " if " not in condition and re.fullmatch(r"[\w:\s,{}]*", body)
    if is_mapping or "write!" in body or "write_str" in body or NEVER_RUNS.search(condition + body):
        return None
    if COMPARES_VERSIONS.search(condition) and LEAVES.search(body):
        return "fence"
    return next((kind for kind, words in KINDS.items() if re.search(words, condition + body, re.IGNORECASE)), None)


def _first_line(lines: list[str], at: int) -> int:
    """Returns where a condition starts that ends on this line."""
    depth = _indent(lines[at])
    while re.match(r"\s*(\{$|else \{|[)\]|]|\}(?! else))", lines[at]) or not lines[at].strip() or _indent(lines[at]) > depth:
        if lines[at - 1].rstrip().endswith(";") and _indent(lines[at - 1]) <= depth:
            break
        at -= 1
    return at


def _own_lines(body: list[str]) -> Iterator[str]:
    """Leaves out nested branches, which are judged by themselves."""
    nested = None
    for line in filter(str.strip, body):
        if nested is None or _indent(line) <= nested:
            nested = _indent(line) if re.search(r"\b(if|else|match)\b| => |^\s*\{$", line) else None
            if nested is None:
                yield line


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip())
