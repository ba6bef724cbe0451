"""Clusters of Tepui and of Nomad on one host, behind one interface."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

CGROUPS = Path("/sys/fs/cgroup")
SERVERS = range(3)
TASK_MIB = 64
LEAP_DAY = "0 0 29 2 *"
Samples = dict[str, list[float]]


def wait_for(what: str, check: Callable[[], Any], limit: float = 120) -> Any:
    """Returns the first true result. Errors are retried, because servers start and fail over."""
    deadline, cause = time.monotonic() + limit, ""
    while time.monotonic() < deadline:
        try:
            if result := check():
                return result
        except (OSError, HTTPException) as error:
            cause = f": {error}"
        time.sleep(0.02)
    raise TimeoutError(f"waited {limit} s for {what}{cause}")


def exchange(connection: HTTPConnection, path: str, body: Any = None) -> Any:
    payload = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json"}
    connection.request("POST" if payload else "GET", path, payload, headers)
    response = connection.getresponse()
    text = response.read().decode()
    if response.status >= 300:
        raise HTTPException(f"{path}: {response.status} {text}")
    return json.loads(text) if "json" in response.getheader("Content-Type", "") and text else text


def request(port: int, path: str, body: Any = None) -> Any:
    with closing(HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        return exchange(connection, path, body)


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True, cwd=Path(__file__).parent).strip()


class Processes:
    """The daemons of one cluster, in cgroups that count their CPU time."""

    # The cgroups that the agents create for tasks.
    task_groups: tuple[str, ...] = ()

    def __init__(self, binary: Path, directory: Path) -> None:
        self.binary, self.directory = binary, directory
        self.prefix = f"{directory.parent.name}-{binary.name}"
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def spawn(self, name: str, role: str, *arguments: object) -> None:
        self.spawn_program(name, role, self.binary, *arguments)

    def spawn_program(self, name: str, role: str, *words: object) -> None:
        group = CGROUPS / "cpuacct" / f"{self.prefix}-{role}"
        group.mkdir(exist_ok=True)
        # Mounts stay in the daemon's own namespace, so deleting the directory cannot follow one.
        script = f'echo 0 >{group}/cgroup.procs && exec unshare --mount "$0" "$@"'
        variables = {"PATH": os.environ["PATH"], "HOME": self.directory, "TMPDIR": self.directory}
        with (self.directory / f"{name}.log").open("w") as log:
            self.processes[name] = subprocess.Popen(
                ["sh", "-c", script, *map(str, words)],
                env={key: str(value) for key, value in variables.items()},
                cwd=self.directory, stdout=log, stderr=log, start_new_session=True,
            )

    def groups(self, controller: str = "cpuacct", role: str = "*") -> list[Path]:
        names = [f"{self.prefix}-{role}", *(() if role == "servers" else self.task_groups)]
        return sorted({path for name in names for path in CGROUPS.glob(f"{controller}/{name}")})

    def pids(self, role: str = "*") -> set[int]:
        files = [file for group in self.groups(role=role) for file in group.rglob("cgroup.procs")]
        return {int(pid) for file in files for pid in file.read_text().split()}

    def cpu_ms(self) -> float:
        return sum(int((group / "cpuacct.usage").read_text()) for group in self.groups()) / 1e6

    def remove(self) -> None:
        def ended() -> bool:
            for process in self.processes.values():
                process.kill()
                process.wait()
            pids = self.pids()
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not pids

        def deleted() -> bool:
            for group in self.groups("*"):
                for directory, _, _ in os.walk(group, topdown=False):
                    os.rmdir(directory)
            return True

        wait_for("the end of all processes", ended, 20)
        wait_for("the removal of cgroups", deleted, 20)
        shutil.rmtree(self.directory)


class System(Processes, ABC):
    """One cluster: three servers, and agents that are numbered from 0."""

    def __init__(self, binary: Path, directory: Path, timeout: int | None) -> None:
        super().__init__(binary, directory)
        self.timeout = timeout
        self.starts: Samples = defaultdict(list)
        self.inbox = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.inbox.bind(("127.0.0.1", 0))

    @abstractmethod
    def start_servers(self) -> None: ...

    @abstractmethod
    def start_agent(self, number: int) -> None:
        """Returns when the agent can receive tasks."""

    @abstractmethod
    def leaders(self) -> dict[str, int]:
        """The number of the leading server, for each kind of process that elects one."""

    @abstractmethod
    def submit(self, name: str, count: int, server: int) -> None: ...

    @abstractmethod
    def running(self, name: str) -> int: ...

    @abstractmethod
    def store_jobs(self, names: list[str]) -> float:
        """Returns the seconds that the writes took."""

    def memory_mib(self, role: str) -> float:
        kib = 0
        for pid in self.pids(role):
            # A short-lived helper may have ended since it was listed.
            with suppress(FileNotFoundError, ProcessLookupError):
                if Path(f"/proc/{pid}/comm").read_text() != "sleep\n":
                    text = Path(f"/proc/{pid}/smaps_rollup").read_text()
                    kib += sum(map(int, re.findall(r"\nPss: +(\d+)", text)))
        return kib / 1024

    def program(self, name: str) -> list[str]:
        """The task sends its own start time, so the interval of polling adds no error."""
        address = "/dev/udp/{}/{}".format(*self.inbox.getsockname())
        return ["/bin/bash", "-c", f"echo {name} $EPOCHREALTIME >{address}; exec /bin/sleep 900"]

    def started(self, name: str, count: int) -> float | None:
        """When the last of `count` tasks started, or None if some have not."""
        with suppress(BlockingIOError):
            while True:
                sender, moment = self.inbox.recv(128).decode().split()
                self.starts[sender].append(float(moment))
        times = self.starts[name]
        if len(times) > count:
            raise RuntimeError(f"{len(times)} tasks of {name} started, not {count}")
        return max(times) if len(times) == count else None

    def launch(self, name: str, count: int) -> float:
        """Returns the seconds until all tasks ran."""
        server = self.leaders()["api"]
        begin = time.time()
        self.submit(name, count, server)
        end = wait_for(f"the tasks of {name}", lambda: self.started(name, count))
        wait_for(f"the state of {name}", lambda: self.running(name) == count)
        return end - begin

    def freeze_first_agent(self) -> None:
        # Unlike a killed process, a lost host does not close its connections.
        self.processes["agent0"].send_signal(signal.SIGSTOP)

    def lose_host(self) -> float:
        """Stops agent 0, and returns the seconds until its tasks run on agent 1."""
        self.start_agent(1)
        counts = {name: len(times) for name, times in self.starts.items()}
        self.starts.clear()
        begin = time.time()
        self.freeze_first_agent()

        def replaced() -> float | None:
            ends = [self.started(name, count) for name, count in counts.items()]
            return max(filter(None, ends)) if all(ends) else None

        return wait_for("the replacements", replaced) - begin

    def lose_leader(self) -> float:
        leaders = self.leaders()
        begin = time.time()
        for kind, number in leaders.items():
            self.processes[f"{kind}{number}"].kill()

        def accepted() -> bool:
            # A request may have been stored although its response was lost.
            if not self.started("after", 1):
                self.submit("after", 1, (leaders["api"] + 1) % len(SERVERS))
            return True

        wait_for("a new leader", accepted)
        return wait_for("a task of the new leader", lambda: self.started("after", 1)) - begin

    def remove(self) -> None:
        super().remove()
        self.inbox.close()


class Tepui(System):
    task_groups = (f"tepui-nomad-{os.getpid()}-0", f"tepui-nomad-{os.getpid()}-1")
    masters = ",".join(f"127.0.0.1:{5050 + n}" for n in SERVERS)

    def start_servers(self) -> None:
        members = ",".join(f"{n + 1}=127.0.0.1:{5050 + n}" for n in SERVERS)
        pings = ["--agent_ping_timeout=1secs", f"--max_agent_ping_timeouts={self.timeout}"]
        for n in SERVERS:
            self.spawn(
                f"master{n}", "servers", "master", f"--id={n + 1}", f"--port={5050 + n}",
                f"--masters={members}", f"--work_dir={self.directory}/master{n}",
                f"--state_dir={self.directory}/state{n}", *(pings if self.timeout else []),
            )
        for n in SERVERS:
            common = [f"--master={self.masters}", "--mesos_user=nobody"]
            self.spawn(f"api{n}", "servers", "service", f"--http_port={8080 + n}", *common)
            self.spawn(f"cron{n}", "servers", "cron", f"--http_port={4400 + n}", *common)
        wait_for("Tepui's leaders", self.leaders)

    def start_agent(self, number: int) -> None:
        directory = self.directory / f"agent{number}"
        self.spawn(
            directory.name, "agents", "agent", f"--master={self.masters}",
            f"--port={5060 + number}",
            f"--work_dir={directory}", f"--runtime_dir={directory}-run", "--containerizers=mesos",
            f"--cgroups_root={self.task_groups[number]}", "--resources=cpus:100;mem:16000",
            "--cgroups_favordynmods=false",  # That option of the host would outlast the run.
        )
        port = 5050 + self.leaders()["master"]
        wait_for("Tepui's agent", lambda: len(request(port, "/slaves")["slaves"]) > number)

    def leaders(self) -> dict[str, int]:
        cron = request(4400, "/scheduler/leader")["leader"]
        found = {"cron": int(cron.rpartition(":")[2]) - 4400}
        checks = {"master": (5050, "/tepui/v1/leads"), "api": (8080, "/v2/leader/self")}
        for kind, (port, path) in checks.items():
            for n in SERVERS:
                with suppress(HTTPException):
                    request(port + n, path)
                    found[kind] = n
            if kind not in found:
                raise HTTPException(f"no {kind} leads")
        return found

    def app(self, name: str, count: int) -> dict[str, Any]:
        app = {"id": name, "args": self.program(name), "instances": count, "portDefinitions": []}
        return app | {"cpus": 0.1, "mem": TASK_MIB}

    def submit(self, name: str, count: int, server: int) -> None:
        request(8080 + server, "/v2/apps", self.app(name, count))

    def running(self, name: str) -> int:
        return request(8080, f"/v2/apps/{name}")["app"]["tasksRunning"]

    def store_jobs(self, names: list[str]) -> float:
        job = {"command": "true", "schedule": LEAP_DAY, "cpus": 0.1, "mem": TASK_MIB}
        bodies = [job | {"name": name} for name in names]
        port = 4400 + self.leaders()["cron"]
        return timed_writes(port, "/scheduler/iso8601", bodies, "/scheduler/jobs")


class TepuiInit(Tepui):
    """A secure cluster from `tepui init` and `tepui join`, with one master. It can only launch
    tasks and lose a host."""

    def client(self, *arguments: str) -> str:
        variables = {"PATH": os.environ["PATH"], "HOME": str(self.directory)}
        command = [str(self.binary), *arguments]
        return subprocess.check_output(command, env=variables, text=True, timeout=120)

    def start_host(self, name: str, role: str, *arguments: str) -> None:
        directory = self.directory / name
        self.spawn(
            name, role, *arguments, "--ip=127.0.0.1", "--foreground", f"--name={name}",
            f"--work_dir={directory}",
        )
        log = directory.with_suffix(".log")
        wait_for(name, lambda: re.search("^ready ", log.read_text(), re.MULTILINE))

    def start_servers(self) -> None:
        self.start_host(
            "master0", "servers", "init", "--no_agent", "--network=none",
            f"--set=master.state_dir={self.directory}/state",
        )

    def start_agent(self, number: int) -> None:
        printed = self.client("token", "create", "--join", "agent")
        [join] = re.findall(r"tepui (join .*)", printed)
        settings = [
            f"runtime_dir={self.directory}/agent{number}-run", "containerizers=mesos",
            f"cgroups_root={self.task_groups[number]}", "resources=cpus:100;mem:16000",
            "cgroups_favordynmods=false",  # That option of the host would outlast the run.
        ]
        self.start_host(
            f"agent{number}", "agents", *join.split(), f"--agent_port={5060 + number}",
            *(f"--set=agent.{setting}" for setting in settings),
        )

    def ping_timeout(self) -> str:
        settings = (self.directory / "master0/node.toml").read_text()
        [seconds] = re.findall(r'^agent_ping_timeout = "(\d+)secs"', settings, re.MULTILINE)
        return f"{seconds} s"

    def launch(self, name: str, count: int) -> float:
        file = self.directory / f"{name}.json"
        file.write_text(json.dumps(self.app(name, count)))
        begin = time.time()
        self.client("run", str(file), "--yes")
        return wait_for(f"the tasks of {name}", lambda: self.started(name, count)) - begin

    def freeze_first_agent(self) -> None:
        # The agent is a child of `tepui join`.
        parent = self.processes["agent0"].pid
        lists = Path(f"/proc/{parent}/task").glob("*/children")
        children = [int(pid) for file in lists for pid in file.read_text().split()]
        for pid in [parent, *children]:
            os.kill(pid, signal.SIGSTOP)


class Nomad(System):
    # The name is fixed in Nomad.
    task_groups = ("nomad",)

    def configure(self, name: str, role: str, port: int, settings: dict[str, Any]) -> None:
        ports = {"http": port, "rpc": port + 100, "serf": port + 200}
        consul = ["auto_advertise", "server_auto_join", "client_auto_join"]
        file = self.directory / f"{name}.json"
        file.write_text(json.dumps(settings | {
            "name": name, "data_dir": str(self.directory / name), "bind_addr": "127.0.0.1",
            "ports": ports, "advertise": dict.fromkeys(ports, "127.0.0.1"),
            "disable_update_check": True, "consul": dict.fromkeys(consul, False),
        }))
        self.spawn(name, role, "agent", f"-config={file}")

    def start_servers(self) -> None:
        join = {"retry_join": [f"127.0.0.1:{4800 + n}" for n in SERVERS], "retry_interval": "200ms"}
        server = {"enabled": True, "bootstrap_expect": len(SERVERS), "server_join": join}
        if self.timeout:
            server |= {"min_heartbeat_ttl": "1s", "heartbeat_grace": f"{self.timeout - 1}s"}
        for n in SERVERS:
            self.configure(f"api{n}", "servers", 4600 + n, {"server": server})
        # A client that registers before the signing key exists retries only after a long pause.
        wait_for("Nomad's key", lambda: request(4600, "/.well-known/jwks.json")["keys"])

    def start_agent(self, number: int) -> None:
        # Nomad's default chroot has all of /usr. Copies can be hard-linked into each task's.
        programs = ["/bin/bash", "/bin/sleep"]
        libraries = set(re.findall(r"\s(/\S+) \(", output("ldd", *programs)))
        chroot = {
            shutil.copy(path, f"{self.directory}/chroot{number}{path.replace('/', '-')}"): path
            for path in [*programs, *libraries, "/etc/passwd", "/etc/group"]
        }
        lookups = "consul,vault,env_aws,env_azure,env_digitalocean,env_gce"
        self.configure(f"agent{number}", "agents", 4610 + number, {"client": {
            "enabled": True, "servers": [f"127.0.0.1:{4700 + n}" for n in SERVERS],
            "network_interface": "lo", "cpu_total_compute": 100_000, "memory_total_mb": 16_000,
            "options": {"driver.allowlist": "exec", "fingerprint.denylist": lookups},
            "chroot_env": chroot,
        }})

        def ready() -> bool:
            nodes = [node for node in request(4600, "/v1/nodes") if node["Status"] == "ready"]
            return sum(node["Drivers"].get("exec", {}).get("Healthy", 0) for node in nodes) > number

        wait_for("Nomad's client", ready)

    def leaders(self) -> dict[str, int]:
        return {"api": int(request(4600, "/v1/status/leader").rpartition(":")[2]) - 4700}

    def job(self, name: str, count: int, settings: dict[str, Any]) -> dict[str, Any]:
        command, *arguments = self.program(name)
        task = {
            "Name": "task", "Driver": "exec", "Config": {"command": command, "args": arguments},
            "Resources": {"CPU": 100, "MemoryMB": TASK_MIB},
            "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1},
        }
        group = {"Name": "all", "Count": count, "Tasks": [task], "EphemeralDisk": {"SizeMB": 10}}
        return {"Job": {"ID": name, "TaskGroups": [group]} | settings}

    def submit(self, name: str, count: int, server: int) -> None:
        # Without a deployment, Nomad does not also watch the health of the new tasks.
        settings = {"Type": "service", "Update": {"MaxParallel": 0}}
        request(4600 + server, "/v1/jobs", self.job(name, count, settings))

    def running(self, name: str) -> int:
        return request(4600, f"/v1/job/{name}/summary")["Summary"]["all"]["Running"]

    def store_jobs(self, names: list[str]) -> float:
        settings = {"Type": "batch", "Periodic": {"Specs": [LEAP_DAY]}}
        bodies = [self.job(name, 1, settings) for name in names]
        return timed_writes(4600 + self.leaders()["api"], "/v1/jobs", bodies, "/v1/jobs?prefix=job")


def timed_writes(port: int, path: str, bodies: list[dict[str, Any]], listing: str) -> float:
    with closing(HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        begin = time.monotonic()
        for body in bodies:
            exchange(connection, path, body)
        seconds = time.monotonic() - begin
    if (stored := len(request(port, listing))) != len(bodies):
        raise RuntimeError(f"{listing} has {stored} of {len(bodies)} acknowledged jobs")
    return seconds
