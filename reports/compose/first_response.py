"""Runs a command, and prints the seconds until it ends and until a URL gives a good response.

Usage: first_response.py URL COMMAND..
"""

import http.client
import subprocess
import sys
import threading
import time
import urllib.request

TIMEOUT_SECONDS = 300
PAUSE_SECONDS = 0.05


def main() -> None:
    url, *command = sys.argv[1:]
    start = time.monotonic()
    answered: list[float] = []

    def poll() -> None:
        while not answered:
            try:
                with urllib.request.urlopen(url, timeout=5):
                    answered.append(time.monotonic() - start)
            except (OSError, http.client.HTTPException):
                time.sleep(PAUSE_SECONDS)

    visitor = threading.Thread(target=poll, daemon=True)
    visitor.start()
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    ended = time.monotonic() - start
    if done.returncode != 0:
        sys.exit(done.stderr)
    visitor.join(TIMEOUT_SECONDS)
    if not answered:
        sys.exit(f"{url} has given no good response")
    print(f"{ended:.2f} {answered[0]:.2f}")


main()
