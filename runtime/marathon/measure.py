#!/usr/bin/env python3
"""Measures the API of an otherwise unused `tepui service`: measure.py HOST:PORT [APPS].

Posts APPS (default 10,000) suspended apps over 200 connections at once, while one client of the
event stream never reads. Then it times the lists, and removes the apps.
"""

import concurrent.futures
import http.client
import json
import socket
import statistics
import sys
import time

ADDRESS = sys.argv[1]
APPS = int(sys.argv[2]) if len(sys.argv) > 2 else 10_000
CONNECTIONS = 200


def send(connection, method, path, body=None):
    connection.request(method, path, body and json.dumps(body))
    answer = connection.getresponse()
    content = answer.read()
    assert answer.status < 300, (method, path, answer.status, content[:300])
    return content


def connect():
    return http.client.HTTPConnection(ADDRESS, timeout=120)


def post(first):
    connection = connect()
    for number in range(first, APPS, CONNECTIONS):
        app = {"id": f"/measure/g{number % 100}/a{number}", "cmd": "sleep 600", "instances": 0}
        send(connection, "POST", "/v2/apps", app)


host, port = ADDRESS.rsplit(":", 1)
stalled = socket.create_connection((host, int(port)))
stalled.sendall(f"GET /v2/events HTTP/1.1\r\nHost: {ADDRESS}\r\n\r\n".encode())

start = time.monotonic()
with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
    list(pool.map(post, range(CONNECTIONS)))
print(f"{APPS} x POST /v2/apps: {time.monotonic() - start:.2f} s")

one = connect()
counters = json.loads(send(one, "GET", "/metrics"))["counters"]
print("streams cut off:", counters["marathon.http.event-streams.cut-off.counter"]["count"])
for path in ["/v2/apps", "/v2/apps?embed=apps.tasks&embed=tepui", "/v2/groups"]:
    times = []
    for _ in range(9):
        start = time.monotonic()
        size = len(send(one, "GET", path))
        times.append((time.monotonic() - start) * 1000)
    median = statistics.median(times)
    print(f"GET {path}: {size / 1e6:.1f} MB, median {median:.0f} ms, longest {max(times):.0f} ms")
send(one, "DELETE", "/v2/groups/measure")
