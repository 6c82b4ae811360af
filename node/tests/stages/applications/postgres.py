"""A PostgreSQL server on loopback for one case."""

import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory


@contextmanager
def postgres(log: Path) -> Iterator[int]:
    """Yields its port."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
    # It does not run as root.
    user = "postgres" if os.geteuid() == 0 else None
    with TemporaryDirectory() as data, log.open("w") as output:
        if user:
            shutil.chown(data, user)
        subprocess.run([programs / "initdb", "--no-sync", "-A", "trust", "-U", "postgres", data], user=user, cwd=data, stdout=output, check=True)
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        address = ["-h", "127.0.0.1", "-p", str(port)]
        with subprocess.Popen([programs / "postgres", "-F", "-D", data, "-k", data, *address], user=user, cwd=data, stderr=output) as server:
            try:
                while subprocess.run([programs / "pg_isready", "-q", *address]).returncode:
                    assert server.poll() is None, f"PostgreSQL did not start; see {log}"
                    time.sleep(0.2)
                yield port
            finally:
                server.send_signal(signal.SIGQUIT)
