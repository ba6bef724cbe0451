"""Sends requests at a fixed rate, without retries, for at most 30 minutes.

Usage: load.py URL REQUESTS_PER_SECOND new|reuse [CA_FILE]

Prints a line for each request: its start in milliseconds since 1970, its duration, the time to
connect, `ok` or `failed`, and the response or the error.
"""

import http.client
import queue
import ssl
import sys
import threading
import time
import urllib.parse

TIMEOUT_SECONDS = 5
MAX_SECONDS = 1800

url = urllib.parse.urlsplit(sys.argv[1])
rate = int(sys.argv[2])
reuses_connections = sys.argv[3] == "reuse"
trust = ssl.create_default_context(cafile=sys.argv[4]) if url.scheme == "https" else None
idle: queue.SimpleQueue[http.client.HTTPConnection] = queue.SimpleQueue()


def take_connection() -> http.client.HTTPConnection:
    try:
        return idle.get_nowait()
    except queue.Empty:
        if trust:
            return http.client.HTTPSConnection(url.netloc, timeout=TIMEOUT_SECONDS, context=trust)
        return http.client.HTTPConnection(url.netloc, timeout=TIMEOUT_SECONDS)


def request() -> None:
    start = time.time()
    connected = None
    connection = take_connection()
    try:
        if connection.sock is None:
            connection.connect()
        connected = time.time()
        connection.request("GET", url.path)
        response = connection.getresponse()
        body = " ".join(response.read().decode().split())
        result = f"ok {body}" if response.status == 200 else f"failed {response.status} {body}"
    except (OSError, http.client.HTTPException) as error:
        result = f"failed {error!r}"
    end = time.time()
    if reuses_connections and result.startswith("ok"):
        idle.put(connection)
    else:
        connection.close()
    times = [start, end - start, (connected or end) - start]
    sys.stdout.write(" ".join(f"{seconds * 1000:.0f}" for seconds in times) + f" {result}\n")
    sys.stdout.flush()


for _ in range(MAX_SECONDS * rate):
    threading.Thread(target=request).start()
    time.sleep(1 / rate)
