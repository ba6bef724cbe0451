"""The trial's API. Responds with 503 until it has passed a health check.

`/orders` queries PostgreSQL. Any other path returns this instance's ID, the path, and the
milliseconds from the first passed health check to the first request for that path.
"""

import http.server
import os
import signal
import subprocess
import sys
import time

STARTUP_SECONDS = 1.0
# Keeps requests open, so that a stop finds some.
WORK_SECONDS = 0.05

started = time.monotonic()
first_requests: dict[str, float] = {}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        now = time.monotonic()
        if self.path == "/health" and now - started > STARTUP_SECONDS:
            first_requests.setdefault(self.path, now)
        if "/health" not in first_requests:
            self.respond(503, "not ready")
        elif self.path == "/orders":
            query = ["/usr/lib/postgresql/15/bin/psql", "-XAtc", "SELECT item FROM orders"]
            self.respond(200, subprocess.check_output(query, text=True))
        elif self.path == "/health":
            self.respond(200, "healthy")
        else:
            delay = first_requests.setdefault(self.path, now) - first_requests["/health"]
            time.sleep(WORK_SECONDS)
            self.respond(200, f"{os.environ['MESOS_TASK_ID']} {self.path} {delay * 1000:.0f}")

    def respond(self, status: int, text: str) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        pass


class Server(http.server.ThreadingHTTPServer):
    # The process finishes its open requests before it exits.
    daemon_threads = False
    request_queue_size = 128


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with Server(("", 8000), Handler) as server:
    server.serve_forever()
