"""Reads and writes through clients that have all MASTERS, until SIGTERM. `ansible` runs it.

Retries as the guide to upgrades asks. Prints `ok` or `retried` for each attempt, `failed` if a request has not succeeded
within RETRY_SECONDS, and `skipped` when a client tries the next master.
"""

import collections.abc
import logging
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from marathon import MarathonApp, MarathonClient  # type: ignore

collections.Iterable = collections.abc.Iterable  # type: ignore  # marathon-python uses this name.
RETRY_SECONDS = 10
masters, token, stop = sys.argv[1:], Path("operator.token").read_text().strip(), threading.Event()


class Skipped(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        why = re.sub(r"(?s).*(Connection [a-z]+|SSLEOFError).*", r"\1", record.getMessage())
        sys.stdout.write(f"skipped: {why}\n")


def repeat(name: str, request: Callable[[], object]) -> None:
    succeeded = time.monotonic()
    while not stop.wait(0.3):
        try:
            request()
            succeeded = time.monotonic()
            sys.stdout.write(f"ok: {name}\n")
        except Exception as error:  # noqa: BLE001 - any error is a failed request
            outcome = "retried" if time.monotonic() - succeeded < RETRY_SECONDS else "failed"
            sys.stdout.write(f"{outcome}: {name}: {getattr(error, 'output', error)!r}\n")


def load(order: list[str]) -> None:
    urls = [f"https://{master}:8080" for master in order]
    reader, writer = (MarathonClient(urls, "operator", token, verify="authority.crt") for _ in "rw")
    variables = {"HOME": os.getcwd(), "TEPUI_TOKEN": token}
    variables["TEPUI_MASTER"] = ",".join(f"{master}:5050" for master in order)

    def write() -> None:
        app = MarathonApp(cmd=f"echo {time.time()}", instances=0)
        writer.update_app(f"idle-{order[0]}", app, force=True)

    def command() -> None:
        for noun in "apps", "agents":
            words = ["old/usr/bin/tepui", noun]
            subprocess.check_output(words, env=variables, stderr=subprocess.STDOUT)

    for name, request in ("GET", reader.list_apps), ("PUT", write), ("tepui", command):
        threading.Thread(target=repeat, args=(name, request)).start()


logging.getLogger("marathon").addHandler(Skipped(logging.ERROR))
signal.signal(signal.SIGTERM, lambda *_: stop.set())
for first in range(len(masters)):
    load(masters[first:] + masters[:first])
stop.wait()
