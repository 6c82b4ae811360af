"""Runs the commands of Markdown pages in one shell, and compares their output with the pages. Run it with `.ci/long guide`.

Usage: run_pages.py PAGE...

| Code block | Meaning |
| --- | --- |
| `console` | Each `$ ` line is a command, followed by its output. `...` stands for any number of lines. |
| `sh` | Commands that must succeed |
| `diff` that begins with `# FILE` | An edit of that file |
| Any other that begins with `# FILE` or `// FILE` | That file, relative to the shell's directory |

A command whose output is a `ready` line is a server in another terminal: it runs until the next one starts.
A comment such as `<!-- test: fails, numbers vary -->` above a block changes its check:

- `skip`: the block builds or installs something, which the stage has done.
- `fails`: its commands exit with status 1, or with 101 if they run `cargo test`.
- `numbers vary`: any number matches. Durations and ids match anyway.
- `compare A|B`: only the lines that begin with A or B must occur.
"""

import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import NamedTemporaryFile

BLOCK = re.compile(r"^(?:<!-- test: ([^\n]*) -->\n)?```(\w*)[\w,]*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
OPTION = re.compile(r"skip|fails|numbers vary|compare .+")
FILE_NAME = re.compile(r"(?:#|//) ([\w./-]+\.\w+)\n")
# Bash reports a killed job during whichever command runs next.
JOB_NOTICE = re.compile(r"^bash: line \d+: +\d+ Killed .*\n", re.MULTILINE)
DURATION_OR_ID = re.compile(r"(?<= in )[\d.]+ ?s$|(?<![\w-])(?=[\w-]*[A-Z])(?=[\w-]*[a-z])[\w-]{22}(?![\w-])")


@dataclass(frozen=True)
class Block:
    language: str
    text: str
    options: list[str]


class Terminal:
    def __init__(self) -> None:
        self._shell = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._server: subprocess.Popen[str] | None = None

    def run(self, script: str) -> tuple[int, str]:
        """Returns the status of the first command that failed, or 0, and all output."""
        assert self._shell.stdin and self._shell.stdout
        with NamedTemporaryFile("r") as output:
            first_failure = "status=0; trap 'status=$((status ? status : $?))' ERR"
            print(f"{first_failure}; {{ {script}\n}} </dev/null >{output.name} 2>&1; echo $status", file=self._shell.stdin, flush=True)
            return int(self._shell.stdout.readline()), JOB_NOTICE.sub("", output.read())

    def path(self, name: str) -> Path:
        return Path(self.run("pwd")[1].rstrip("\n"), name)

    def serve(self, command: str) -> tuple[int, str]:
        if self._server:
            self._server.send_signal(signal.SIGINT)
            assert self._server.wait() == 0, "Ctrl-C did not stop the server cleanly"
        with open("server.log", "a") as log:
            self._server = subprocess.Popen(shlex.split(command), stdout=subprocess.PIPE, stderr=log, text=True)
        assert self._server.stdout
        return 0, self._server.stdout.readline()


def blocks(page: Path) -> Iterator[Block]:
    for comment, language, text in BLOCK.findall(page.read_text(encoding="utf-8")):
        options = comment.split(", ") if comment else []
        assert all(OPTION.fullmatch(option) for option in options), f"unknown option in {comment!r}"
        if "skip" not in options:
            yield Block(language, text, options)


def matches(expected: str, output: str, options: list[str]) -> bool:
    def stable(line: str) -> str:
        line = DURATION_OR_ID.sub("*", line.rstrip())
        return re.sub(r"\d+", "0", line) if "numbers vary" in options else line

    compared = next((option.removeprefix("compare ") for option in options if option.startswith("compare ")), "")
    pattern: list[str] = []
    for line in expected.splitlines():
        if line != "..." and re.match(compared, line):
            pattern.append(re.escape(stable(line)) + "\n")
        elif pattern[-1:] != [r"(?:.*\n)*?"]:
            pattern.append(r"(?:.*\n)*?")
    return re.fullmatch("".join(pattern), "".join(stable(line) + "\n" for line in output.splitlines())) is not None


def check_commands(block: Block, terminal: Terminal) -> Iterator[str]:
    for step in re.split(r"^\$ ", block.text, flags=re.MULTILINE)[1:]:
        command, expected = step.split("\n", 1)
        print(f"$ {command}", flush=True)
        status, output = terminal.serve(command) if expected.startswith("ready ") else terminal.run(command)
        failure = 101 if "cargo test" in command else 1
        if status != (failure if "fails" in block.options else 0) or not matches(expected, output, block.options):
            yield f"$ {command}\nexited with status {status} and printed:\n{output}The page has:\n{expected}"


def apply_diff(file: Path, lines: list[str]) -> None:
    old, new = ("".join(line[1:] for line in lines if line[0] in sides) for sides in (" -", " +"))
    text = file.read_text()
    assert text.count(old) == 1, f"the diff does not fit {file}"
    file.write_text(text.replace(old, new))


def check(block: Block, terminal: Terminal) -> Iterator[str]:
    """Yields each difference from the page."""
    name = FILE_NAME.match(block.text)
    if block.language == "console":
        yield from check_commands(block, terminal)
    elif block.language == "sh":
        status, output = terminal.run(block.text)
        if status != 0:
            yield f"{block.text}exited with status {status} and printed:\n{output}"
    elif name and block.language == "diff":
        apply_diff(terminal.path(name[1]), block.text.splitlines(keepends=True)[1:])
    elif name:
        terminal.path(name[1]).write_text(block.text)


def main() -> None:
    terminal = Terminal()
    pages = [Path(argument) for argument in sys.argv[1:]]
    failed = 0
    for page in pages:
        steps = list(blocks(page))
        assert any(block.language == "console" for block in steps), f"{page} has no output to compare"
        differences = [difference for block in steps for difference in check(block, terminal)]
        print("FAILED" if differences else "ok", page.name, *differences, sep="\n" if differences else " ", flush=True)
        failed += bool(differences)
    print(f"{len(pages) - failed} passed, {failed} failed")
    sys.exit(bool(failed))


if __name__ == "__main__":
    main()
