"""`python service.py PORT`: a table that ignores a row whose token it has seen (POST and GET /rows), and an exchange rate (GET /rate)."""

import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

LOCK = threading.Lock()
ROWS: list[str] = []
TOKENS: set[str] = set()


class Handler(BaseHTTPRequestHandler):
    def reply(self, text: str) -> None:
        body = text.encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        if self.path == "/rate":
            self.reply('{"rate": 1.25}')
        elif self.path == "/rows":
            with LOCK:
                text = "".join(f"{row}\n" for row in ROWS)
            self.reply(text)
        else:
            self.send_error(404)

    def do_POST(self) -> None:
        if self.path != "/rows":
            return self.send_error(404)
        try:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            rows = [(row["id"], row["token"]) for row in body["rows"]]
        except (KeyError, TypeError, ValueError):
            return self.send_error(400)
        with LOCK:
            for order, token in rows:
                if token not in TOKENS:
                    ROWS.append(order)
                if token is not None:
                    TOKENS.add(token)
        self.reply("{}")

    def log_message(self, format: str, *args: object) -> None:
        pass


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
