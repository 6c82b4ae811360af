"""Shared by the Python applications. The commands are described in ../README.md."""

import signal
import sys
import threading


def lines() -> list[bytes]:
    return sys.stdin.buffer.read().splitlines()


def show(partition: int, offset: int, value: bytes) -> None:
    print(partition, offset, value.decode(), flush=True)


def on_sigterm() -> threading.Event:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    return stopping
