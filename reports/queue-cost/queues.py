"""The queues of Tepui, Slurm and HyperQueue on one host, behind one interface."""

import os
import shutil
import socket
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from systems import Processes, output, request, wait_for

PROGRAM = "/bin/true"
# Each system gets this many CPUs to hand out, and each member asks for one.
SLOTS = 64
TIMEOUT = 1800


class Queue(Processes, ABC):
    @abstractmethod
    def start(self) -> None:
        """Returns when the queue accepts work."""

    @abstractmethod
    def run(self, members: int) -> None:
        """Submits one array, and returns when all its members have succeeded."""

    @abstractmethod
    def version(self) -> str: ...

    def client(self, *words: object) -> str:
        """Runs a command, whose CPU time counts like that of the daemons."""
        self.spawn_program("client", "clients", *words)
        status = self.processes["client"].wait(TIMEOUT)
        text = (self.directory / "client.log").read_text()
        if status != 0:
            raise RuntimeError(f"{words} exited with status {status}: {text}")
        return text


class TepuiQueue(Queue):
    task_groups = (f"tepui-queue-cost-{os.getpid()}",)
    master = "--master=127.0.0.1:5050"

    def start(self) -> None:
        self.spawn(
            "master", "servers", "master", "--ip=127.0.0.1", f"--work_dir={self.directory}/master",
            f"--state_dir={self.directory}/state",
        )
        self.spawn("cron", "servers", "cron", self.master, "--mesos_user=nobody")
        self.spawn(
            "agent", "agents", "agent", self.master, "--ip=127.0.0.1", "--containerizers=mesos",
            f"--work_dir={self.directory}/agent", f"--runtime_dir={self.directory}/agent-run",
            f"--cgroups_root={self.task_groups[0]}",
            f"--resources=cpus:{SLOTS};mem:16000;disk:64000",
            "--cgroups_favordynmods=false",  # That option of the host would outlast the run.
        )
        wait_for("Tepui's agent", lambda: request(5050, "/slaves")["slaves"])
        wait_for("Tepui's queue", lambda: request(5050, "/tepui/v1/queue"))

    def run(self, members: int) -> None:
        self.client(
            self.binary, "queue", "submit", self.master, f"--array=1-{members}", "--cpus=1",
            "--wait", "--", PROGRAM,
        )

    def version(self) -> str:
        return output(self.binary, "--version").partition("\n")[0]


class Slurm(Queue):
    """`binary` is `slurmctld`. Slurm's other programs must be in the PATH."""

    def with_settings(self, *words: object) -> list[object]:
        return ["env", f"SLURM_CONF={self.directory}/slurm.conf", *words]

    def start(self) -> None:
        here, host = self.directory, socket.gethostname().partition(".")[0]
        # Slurm resolves no address at all while the host has only 127.0.0.1.
        output("ip", "address", "replace", "127.0.0.2/8", "dev", "lo")
        key = here / "munge.key"
        key.touch(mode=0o600)
        key.write_bytes(os.urandom(128))
        self.spawn_program(
            "munged", "servers", "munged", "--foreground", f"--key-file={key}",
            f"--socket={here}/munge", f"--pid-file={here}/munge.pid", f"--seed-file={here}/seed",
        )
        wait_for("munged", (here / "munge").exists)
        settings = [
            "ClusterName=report", f"SlurmctldHost={host}(127.0.0.1)", "SlurmUser=root",
            f"AuthInfo=socket={here}/munge", f"StateSaveLocation={here}/state",
            f"SlurmdSpoolDir={here}/spool", f"SlurmctldPidFile={here}/slurmctld.pid",
            f"SlurmdPidFile={here}/slurmd.pid", "MaxArraySize=100001", "MaxJobCount=200000",
            "ProctrackType=proctrack/pgid", "SlurmdParameters=config_overrides",
            "SelectType=select/cons_tres", "SelectTypeParameters=CR_CPU", "MailProg=/bin/true",
            f"NodeName={host} NodeAddr=127.0.0.1 CPUs={SLOTS}",
            "PartitionName=all Nodes=ALL Default=YES",
        ]
        (here / "slurm.conf").write_text("\n".join(settings) + "\n")
        self.spawn_program("slurmctld", "servers", *self.with_settings(self.binary, "-D"))
        self.spawn_program("slurmd", "agents", *self.with_settings("slurmd", "-D"))
        state = [str(word) for word in self.with_settings("sinfo", "--noheader", "--format=%T")]

        def is_idle() -> bool:
            return subprocess.run(state, capture_output=True, check=False).stdout == b"idle\n"

        wait_for("Slurm's node", is_idle)

    def run(self, members: int) -> None:
        self.client(*self.with_settings(
            "sbatch", "--wait", f"--array=1-{members}", "--output=%A_%a.out", f"--wrap={PROGRAM}",
        ))

    def version(self) -> str:
        return output(self.binary, "-V")


class HyperQueue(Queue):
    """`binary` is a Python that has the package `hyperqueue`."""

    def start(self) -> None:
        self.spawn("server", "servers", "-c", f"""
import signal
from hyperqueue.cluster import LocalCluster, WorkerConfig
cluster = LocalCluster({str(self.directory)!r}, WorkerConfig(cores={SLOTS}))
open("ready", "w").close()
signal.pause()
""")
        wait_for("HyperQueue's server", (self.directory / "ready").exists)

    def run(self, members: int) -> None:
        self.client(self.binary, "-c", f"""
from hyperqueue import Client, Job
job = Job()
for _ in range({members}):
    job.program([{PROGRAM!r}])
client = Client({str(self.directory)!r})
client.wait_for_jobs([client.submit(job)])
""")

    def version(self) -> str:
        script = "from importlib.metadata import version; print(version('hyperqueue'))"
        return f"HyperQueue {output(self.binary, '-c', script)}"


def program(name: str) -> Path | None:
    """The absolute path of a program. A link is kept, since it may select a Python environment."""
    found = shutil.which(name)
    return Path(found).absolute() if found else None
