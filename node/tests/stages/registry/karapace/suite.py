"""Runs Karapace's integration tests, each on a new node, and checks them against exceptions.toml.

A test continues after a failed assertion, so that a differing message hides no later verdict.
"""

import ast
import sys
import traceback
from collections import Counter
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest
import tomllib
from _pytest.assertion import rewrite
from servers import HOST, Servers

TESTS = "tests/integration/"


class SoftAssertions(ast.NodeTransformer):
    def visit_Assert(self, node: ast.Assert) -> ast.AST:
        call = ast.Call(ast.Name("soft_assertion", ast.Load()), [], [])
        return ast.copy_location(ast.With([ast.withitem(call)], [node]), node)


def is_test(path: str) -> bool:
    return TESTS in path and Path(path).name.startswith("test_")


def summarize(left: object, right: object) -> str:
    """Keeps codes and verdicts, so that an exception for a message does not cover them."""
    if isinstance(left, dict) and isinstance(right, dict):
        keys = sorted(key for key in left | right if left.get(key, ...) != right.get(key, ...))
        return ", ".join(f"{key} {summarize(left.get(key), right.get(key))}".strip() for key in keys)
    return f"{left}/{right}" if all(isinstance(it, int | None) for it in (left, right)) else ""


class Plugin:
    def __init__(self, servers: Servers) -> None:
        self.servers = servers
        self.rewrite_asserts = rewrite.rewrite_asserts
        self.tests: list[str] = []
        self.comparison = ""
        # The name of each failure, as in exceptions.toml, with its test and its explanation.
        self.failures: dict[str, list[tuple[str, str]]] = {}

    def soften(self, module: ast.Module, source: bytes, path: str, config: pytest.Config) -> None:
        if is_test(path):
            ast.fix_missing_locations(SoftAssertions().visit(module))
        self.rewrite_asserts(module, source, path, config)

    @contextmanager
    def soft_assertion(self) -> Iterator[None]:
        frames = traceback.walk_stack(sys._getframe())
        lines = [str(line) for frame, line in frames if is_test(frame.f_code.co_filename)]
        line, self.comparison = ">".join(reversed(lines)), ""
        try:
            yield
        except AssertionError as error:
            self.record(f"{line} {self.comparison}".strip(), error)
        except (LookupError, TypeError) as error:
            self.record(f"{line} {type(error).__name__}", error)

    def record(self, detail: str, error: BaseException) -> None:
        test = self.tests[-1]
        name = f"{Path(test.partition('::')[0]).stem}:{detail}"
        self.failures.setdefault(name, []).append((test, str(error)))

    def pytest_assertrepr_compare(self, left: object, right: object) -> list[str]:
        self.comparison = summarize(left, right)
        return [repr(left), repr(right)]

    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> None:
        if error := call.excinfo:
            lines = [it.lineno + 1 for it in error.traceback if is_test(str(it.path))]
            self.record(f"{lines[-1] if lines else call.when} ends with {error.typename}", error.value)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Function) -> Generator[None, object, object]:
        self.tests.append(item.nodeid.removeprefix(TESTS))
        item.module.soft_assertion = self.soft_assertion
        if item.path.name == "test_schema.py":
            item.module.KafkaProducer = self.producer
        # The fixtures wait for Karapace's own endpoint /master_available.
        ready = patch("tests.integration.conftest.repeat_until_master_is_available", AsyncMock())
        with TemporaryDirectory() as directory, ready:
            self.servers.directory = Path(directory)
            try:
                self.servers.restart(registry=True)
                return (yield)
            finally:
                self.servers.stop()

    def producer(self, **settings: Any) -> Any:
        """Turns the registry off until the flush, because only then may a client write to `_schemas`."""
        from karapace.core.kafka.producer import KafkaProducer

        servers = self.servers

        class Producer(KafkaProducer):
            def flush(self) -> None:
                super().flush()
                servers.restart(registry=True)

        servers.restart(registry=False)
        return Producer(**settings)


def report(plugin: Plugin, exceptions: list[dict[str, Any]], is_complete: bool) -> bool:
    """Returns whether exactly the listed failures occurred."""
    kinds = {name: it["kind"] for it in exceptions for name in it["failures"]}
    # The count keeps an exception for one case of a table from covering the others.
    seen = {name + f" x{len(it)}" * (len(it) > 1): it for name, it in plugin.failures.items()}
    for name, cases in seen.items():
        if name not in kinds:
            print(f"unexpected: {name}")
            for test, explanation in cases:
                print(f"    {test}: {' '.join(explanation.split()):.700}")
    required = {name for it in exceptions if not it.get("is_random") for name in it["failures"]}
    stale = sorted(required - seen.keys()) if is_complete else []
    for name in stale:
        print(f"listed, but did not occur: {name}")
    failed = {test for cases in seen.values() for test, _ in cases}
    print(f"{len(plugin.tests)} tests ran, {len(plugin.tests) - len(failed)} without a difference")
    print("differing assertions:", dict(Counter(kinds.get(name, "unexpected") for name in seen)))
    return seen.keys() <= kinds.keys() and not stale


def main(binary: str, *options: str) -> bool:
    listed = tomllib.loads(Path(__file__).with_name("exceptions.toml").read_text())
    servers = Servers(binary, Path())
    plugin = Plugin(servers)
    arguments = [
        *(TESTS, "-q", "-n0", "-rN", "--tb=no", "--disable-warnings", "-pno:cacheprovider"),
        f"--kafka-bootstrap-servers={servers.bootstrap}",
        f"--registry-url=http://{HOST}:{servers.port}",
        *(f"--deselect={TESTS}{name}" for name in listed["not_run"]),
    ]
    # Cached bytecode would have the original assertions.
    with patch.multiple(rewrite, rewrite_asserts=plugin.soften, _read_pyc=lambda *_: None):
        status = pytest.main([*arguments, *options], [plugin])
    has_finished = status in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
    return report(plugin, listed["exception"], is_complete=not options) and has_finished


if __name__ == "__main__":
    sys.exit(0 if main(*sys.argv[1:]) else 1)
