"""The HTTP service of handlers.py. It keeps rows by ticket, and shows a row to a relay 1.5 s after it was stored."""

import itertools
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

tickets = itertools.count(1)
rows: list[tuple[int, str, float]] = []
sent: set[int] = set()


def settled() -> list[tuple[int, str]]:
    until = time.monotonic() - 1.5
    return [(ticket, value) for ticket, value, at in rows if at < until]


def respond(words: list[str]) -> str:
    match words:
        case ["ticket"]:
            return str(next(tickets))
        case ["store", ticket, value]:
            rows.append((int(ticket), value, time.monotonic()))
        case ["sent", numbers]:
            sent.update(map(int, numbers.split(",")))
        case ["unsent"]:
            return "".join(f"{ticket} {value}\n" for ticket, value in settled() if ticket not in sent)
        case ["beyond"]:
            cursor = max(sent.copy(), default=0)
            return "".join(f"{ticket} {value}\n" for ticket, value in settled() if ticket > cursor)
        case ["values"]:
            return "".join(f"{value}\n" for value in sorted({value for _, value, _ in rows}))
    return ""


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = respond(self.path.split("/")[1:]).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
