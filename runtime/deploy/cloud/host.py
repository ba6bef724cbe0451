#!/usr/bin/python3
"""Sets up a cloud's host (`setup`), publishes join tokens (`publish`), ends an agent (`leave`).

The units tepui-cloud* run this with the variables of /etc/tepui/cloud.env. A step that fails exits
with 1, and systemd repeats it. Exit code 2 means that the variables are invalid.
"""

import base64
import json
import os
import re
import select
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
import uuid
from pathlib import Path
from typing import Any

MASTERS = os.environ.get("TEPUI_CLOUD_MASTERS", "").split(",")
STORE = os.environ.get("TEPUI_CLOUD_STORE", "")
TOKEN = os.environ.pop("TEPUI_CLOUD_TOKEN", "")
PORT = 5050
NODE = Path("/var/lib/tepui/node")
CLAIM = Path("/var/lib/tepui/cloud-claim")
NOTE = "published in the cloud's store"


class Aws:
    """Parameter Store: aws:REGION:PREFIX. The SDK finds the keys of the host's role."""

    def __init__(self) -> None:
        import boto3  # type: ignore

        _, region, self.prefix = STORE.split(":")
        # The SDK of Debian 12 does not read this variable by itself.
        self.ssm = boto3.client("ssm", region, endpoint_url=os.environ.get("AWS_ENDPOINT_URL"))

    def get(self, name: str) -> str | None:
        try:
            found = self.ssm.get_parameter(Name=self.prefix + name, WithDecryption=True)
        except self.ssm.exceptions.ParameterNotFound:
            return None
        return str(found["Parameter"]["Value"])

    def put(self, name: str, value: str) -> None:
        self.ssm.put_parameter(
            Name=self.prefix + name, Value=value, Type="SecureString", Overwrite=name != "founded"
        )


class Google:
    """Secret Manager: google:projects/PROJECT/secrets/PREFIX. The secrets must exist."""

    API = "https://secretmanager.googleapis.com/v1/"
    ACCOUNT = "http://metadata.google.internal/computeMetadata/v1/instance/service-accounts/default"

    def __init__(self) -> None:
        self.headers = {"Metadata-Flavor": "Google"}
        bearer = "Bearer " + self.call(self.ACCOUNT + "/token")["access_token"]
        self.headers = {"Authorization": bearer, "Content-Type": "application/json"}
        self.prefix = self.API + STORE.removeprefix("google:")

    def call(self, url: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        with urllib.request.urlopen(urllib.request.Request(url, data, self.headers), None, 30) as r:
            return json.load(r)

    def get(self, name: str) -> str | None:
        try:
            found = self.call(f"{self.prefix}{name}/versions/latest:access")
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return None
            raise
        return base64.b64decode(found["payload"]["data"]).decode()

    def put(self, name: str, value: str) -> None:
        payload = {"data": base64.b64encode(value.encode()).decode()}
        added = self.call(f"{self.prefix}{name}:addVersion", {"payload": payload})
        # Google charges for each version until it is destroyed.
        former = int(added["name"].rpartition("/")[2]) - 1
        if former and name != "founded":
            self.call(f"{self.prefix}{name}/versions/{former}:destroy", {})


def open_store() -> Aws | Google:
    return Aws() if STORE.startswith("aws:") else Google()


def run(*command: str, **variables: str) -> str:
    """Returns the output, which may have a token and must not reach the journal."""
    return subprocess.check_output(command, env=os.environ | variables, text=True)


def own_address() -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.connect((MASTERS[0], PORT))  # This sends nothing.
        return str(probe.getsockname()[0])


def answers(master: str) -> bool:
    with socket.socket() as probe:
        probe.settimeout(3)
        return probe.connect_ex((master, PORT)) == 0


def may_found(store: Aws | Google) -> bool:
    """Only the disk that has the stored claim may found the cluster, so a replacement never does.

    The claim is stored before the cluster exists. If the store fails, nothing is founded.
    """
    if store.get("founded") is None:
        if not CLAIM.exists() or not CLAIM.read_text():
            CLAIM.parent.mkdir(exist_ok=True)
            CLAIM.write_text(uuid.uuid4().hex)
            os.sync()
        store.put("founded", CLAIM.read_text())
    return CLAIM.exists() and store.get("founded") == CLAIM.read_text()


def enter(own: str) -> None:
    running = [master for master in MASTERS if answers(master)]
    store = open_store() if STORE else None
    if store and own == MASTERS[0] and not running:
        if not may_found(store):
            sys.exit(
                f"waiting for another master: {STORE}founded shows that the cluster exists. If all "
                "masters are lost, restore a backup, or delete that entry to create a new cluster"
            )
        run("tepui", "init", "--ip", own, "--no_start")
        return
    token = store.get("master" if own in MASTERS else "agent") if store else TOKEN
    if not running or not token:
        sys.exit("waiting for " + (f"a token in {STORE}" if running else " or ".join(MASTERS)))
    # A master that is cut off from the others still accepts connections, so attempts take turns.
    master = running[os.getpid() % len(running)]
    run("tepui", "join", master, "--ip", own, "--no_start", TEPUI_JOIN_TOKEN=token)


def setup() -> None:
    if not STORE and not TOKEN:
        print("there is no store and no token: run 'tepui init' or 'tepui join' on this host")
        return
    own = own_address()
    if not (NODE / "node.toml").exists():
        enter(own)
    # Otherwise this disk would found another cluster after the loss of its work directory.
    CLAIM.unlink(missing_ok=True)
    duty = "tepui-cloud-publish.timer" if own in MASTERS else "tepui-cloud-leave.service"
    run("systemctl", "enable", "--now", "--no-block", "tepui.target", *([duty] if STORE else []))
    run("systemctl", "disable", "tepui-cloud.service")


def publish() -> None:
    def ask(*words: str) -> list[Any]:
        lines = run("tepui", *words, "--context", "cloud", "--json").splitlines()
        return [json.loads(line) for line in lines]

    if subprocess.call(["tepui", "whoami", "--context", "cloud"], stdout=subprocess.DEVNULL):
        masters = ",".join(f"{master}:{PORT}" for master in MASTERS)
        run("tepui", "login", masters, "--name", "cloud", "--security_dir", f"{NODE}/security")
    # One writer is enough, and the leader is in touch with a majority.
    listed = json.loads(run("tepui", "masters", "list", "--context", "cloud", "--json"))["masters"]
    if not any(one["leads"] and one["address"] == f"{own_address()}:{PORT}" for one in listed):
        return
    store = open_store()
    # The former tokens stay valid, because a host may just have fetched one.
    for old in ask("token", "list"):
        if old["note"] == NOTE and old["expires"] < time.time():
            ask("token", "delete", "--yes", old["id"])
    for role, uses in ("master", ["--uses", str(len(MASTERS))]), ("agent", []):
        new = ask("token", "create", "--yes", "--join", role, "--ttl", "1h", "--note", NOTE, *uses)
        store.put(role, new[0]["token"])


def leave() -> None:
    # After a reboot or an upgrade, the agent returns with its id and its persistent volumes.
    if not re.search(r"\b(poweroff|halt)\.target +start", run("systemctl", "list-jobs")):
        return
    if pid := int(run("systemctl", "show", "--value", "-p", "MainPID", "tepui-agent.service")):
        agent = os.pidfd_open(pid)
        signal.pidfd_send_signal(agent, signal.SIGUSR1)
        select.select([agent], [], [])


def invalid() -> str | None:
    if not all(re.fullmatch(r"\d+(\.\d+){3}", master) for master in MASTERS):
        return "TEPUI_CLOUD_MASTERS must be IPv4 addresses, such as 10.0.0.1,10.0.0.2,10.0.0.3"
    if not re.fullmatch(r"|aws:[\w-]+:/[\w./-]+|google:projects/[^/]+/secrets/[\w-]+", STORE):
        return "TEPUI_CLOUD_STORE must be empty, aws:REGION:/PATH/ or google:projects/P/secrets/S-"
    if TOKEN and (STORE or not TOKEN.startswith("tepui_")):
        return "TEPUI_CLOUD_TOKEN must be a join token, or empty if there is a store"
    return None


if __name__ == "__main__":
    if why := invalid():
        print(f"/etc/tepui/cloud.env: {why}. Then run 'systemctl restart tepui-cloud'")
        sys.exit(2)
    try:
        {"setup": setup, "publish": publish, "leave": leave}[sys.argv[1]]()
    except Exception as error:  # noqa: BLE001 - each attempt logs one line, not a traceback
        sys.exit(f"{sys.argv[1]} failed: {error}")
