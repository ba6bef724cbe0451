#!/usr/bin/env -S python3 -B
"""Backs up one volume with Tepui and with restic alone, and writes the report.

Needs root, restic in PATH, cgroup v1 with `cpuacct`, `unshare` and `ip`. All processes run in a new
network namespace that has only loopback.
"""

import argparse
import json
import os
import re
import select
import shutil
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random
from statistics import median
from typing import Any

# The code that starts and removes daemons is that of the report on Nomad.
sys.path.append(str(Path(__file__).resolve().parents[1] / "nomad"))

import files
from compare import (
    CHECKOUT,
    PUBLISHED,
    build,
    busy_cores,
    commit,
    figure,
    host,
    isolate,
    quantity,
    removing,
)
from systems import CGROUPS, Processes, output, wait_for

REFERENCE = CHECKOUT / "runtime/docs/reference/backup-place.md"
MEMORY_BOUND = re.compile(r"\| Memory of one restic process \| (\d+) GiB")
FIRST, ADJACENT, SCATTERED = "first", "adjacent pages changed", "scattered pages changed"
APP = "/db"
SAMPLE_SECONDS = 0.1
# The cluster counts as idle after this time without restic. It starts its work within about 2 s.
IDLE_SECONDS = 4
TIMEOUT = 1800


@dataclass
class Backup:
    seconds: float
    stored_bytes: int
    peak_mib: float
    # For how long the cluster has kept running restic after the command had returned.
    background_seconds: float = 0


@dataclass
class Pair:
    tepui: Backup
    restic: Backup
    changed_bytes: int


@dataclass
class Process:
    pid: int
    parent: int
    arguments: list[str]
    peak_mib: float

    def is_restic(self) -> bool:
        return Path(self.arguments[0]).name == "restic"


class Site(Processes):
    """A secure cluster on one host, and a separate repository for restic alone."""

    task_groups = (f"tepui-backup-cost-{os.getpid()}",)

    def __init__(self, binary: Path, directory: Path) -> None:
        super().__init__(binary, directory)
        self.place = directory / "place"
        self.repository = directory / "repository"
        self.peak_mib = 0.0
        self.restic_seen_at = 0.0

    def start(self, size_mib: int) -> Path:
        """Returns the directory of the app's volume."""
        node = self.directory / "node"
        self.spawn(
            "init", "daemons", "init", "--ip=127.0.0.1", "--foreground", "--network=none",
            f"--work_dir={node}", f"--set=master.state_dir={self.directory}/state",
            f"--set=agent.runtime_dir={self.directory}/run",
            f"--set=agent.cgroups_root={self.task_groups[0]}", "--set=agent.containerizers=mesos",
            # That option of the host would outlast the run.
            "--set=agent.cgroups_favordynmods=false",
        )
        wait_for("a first command", self.runs_commands)
        self.place.mkdir()
        self.tepui("backups", "enable", self.place, "--recovery-key-file=recovery.key", "--yes")
        app = {"id": APP, "cmd": "exec sleep 9999", "volumes": [{"path": "data", "size": size_mib}]}
        (self.directory / "app.json").write_text(json.dumps(app))
        self.tepui("run", "app.json")
        (self.directory / "password").write_text(os.urandom(32).hex())
        [volume] = node.glob("agent/volumes/roles/*/*")
        return volume

    def runs_commands(self) -> bool:
        self.spawn("client", "clients", "run", "--", "true")
        return self.processes["client"].wait(TIMEOUT) == 0

    def running(self) -> list[Process]:
        found = []
        for pid in self.pids():
            # The process may have ended since it was listed. A zombie has no memory.
            with suppress(FileNotFoundError, ProcessLookupError):
                status = Path(f"/proc/{pid}/status").read_text()
                arguments = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
                if fields := re.search(r"\nPPid:\s+(\d+).*\nVmHWM:\s+(\d+)", status, re.DOTALL):
                    found.append(Process(pid, int(fields[1]), arguments, int(fields[2]) / 1024))
        return found

    def sample(self) -> None:
        running = self.running()
        restics = [process for process in running if process.is_restic()]
        if restics:
            self.restic_seen_at = time.monotonic()
        client = self.processes["client"].pid
        counted = [process for process in restics if process.pid == client]
        if not counted:
            [agent] = [process for process in running if process.arguments[1:2] == ["agent"]]
            counted = [agent, *(process for process in restics if process.parent == agent.pid)]
        self.peak_mib = max(self.peak_mib, sum(process.peak_mib for process in counted))

    def client(self, *words: object) -> float:
        """Runs a command that must succeed, and returns its seconds."""
        begin = time.monotonic()
        self.spawn_program("client", "clients", *words)
        process = self.processes["client"]
        # This becomes readable when the process ends, so the sampling adds no error to the time.
        with open(os.pidfd_open(process.pid), "rb") as ended:
            while not select.select([ended], [], [], SAMPLE_SECONDS)[0]:
                if time.monotonic() > begin + TIMEOUT:
                    raise TimeoutError(f"waited {TIMEOUT} s for {words}")
                self.sample()
        seconds = time.monotonic() - begin
        if process.wait() != 0:
            raise RuntimeError(f"{words} exited with status {process.returncode}")
        return seconds

    def tepui(self, *arguments: object) -> float:
        return self.client(self.binary, *arguments)

    def restic(self, *arguments: object) -> float:
        flags = [f"--repo={self.repository}", "--password-file=password"]
        return self.client("restic", *flags, *arguments)

    def wait_until_idle(self) -> float:
        """Returns the seconds until the cluster's last restic had ended."""
        begin = self.restic_seen_at = time.monotonic()
        while time.monotonic() < self.restic_seen_at + IDLE_SECONDS:
            if time.monotonic() > begin + TIMEOUT:
                raise TimeoutError(f"waited {TIMEOUT} s for the cluster to stop running restic")
            time.sleep(SAMPLE_SECONDS)
            self.sample()
        return self.restic_seen_at - begin

    def back_up_with_tepui(self, volume: Path) -> Backup:
        before = files.bytes_below(self.place)
        os.sync()
        self.peak_mib = 0
        seconds = self.tepui("volumes", "backup", APP)
        background_seconds = self.wait_until_idle()
        stored_bytes = files.bytes_below(self.place) - before
        backup = Backup(seconds, stored_bytes, self.peak_mib, background_seconds)
        self.check_backups(files.bytes_below(volume))
        return backup

    def check_backups(self, size: int) -> None:
        self.tepui("volumes", "backups", APP, "--json")
        lines = (self.directory / "client.log").read_text().splitlines()
        backups = [json.loads(line) for line in lines]
        if any(backup["bytes"] != size or backup["state"] != "available" for backup in backups):
            raise RuntimeError(f"not all backups are available with {size} bytes: {backups}")
        # Otherwise the verification could still start, and slow down the next command.
        if not any("verified_at" in backup for backup in backups):
            raise RuntimeError(f"the idle cluster has not verified its first backup: {backups}")

    def back_up_with_restic(self, volume: Path) -> Backup:
        before = files.bytes_below(self.repository)
        os.sync()
        self.peak_mib = 0
        seconds = 0.0
        # Tepui also creates the app's repository during the first backup.
        if not self.repository.exists():
            seconds += self.restic("init")
        seconds += self.restic("backup", volume)
        return Backup(seconds, files.bytes_below(self.repository) - before, self.peak_mib)


def measure_round(site: Site, number: int, size: int, results: dict[str, list[Pair]]) -> int:
    """Adds one pair to each row of `results`, and returns the number of uploads."""
    random = Random(number)
    volume = site.start(2 * size // 2**20)
    files.create(volume, size, random)
    site.wait_until_idle()
    for row in [FIRST, ADJACENT, SCATTERED]:
        changed_bytes = size
        if row != FIRST:
            changed_bytes = files.change(volume, random, is_scattered=row == SCATTERED)
        if number % 2 == 0:
            tepui = site.back_up_with_tepui(volume)
            restic = site.back_up_with_restic(volume)
        else:
            restic = site.back_up_with_restic(volume)
            tepui = site.back_up_with_tepui(volume)
        results[row].append(Pair(tepui, restic, changed_bytes))
        times = f"Tepui {tepui.seconds:.2f} s, restic {restic.seconds:.2f} s"
        print(f"{time.strftime('%T')} round {number + 1}, {row}: {times}", file=sys.stderr)
    return len(files.files_below(volume / "uploads"))


def stored_percent(results: dict[str, list[Pair]], row: str) -> float:
    rounds = zip(results[row], results[FIRST], strict=True)
    return median(100 * pair.tepui.stored_bytes / one.tepui.stored_bytes for pair, one in rounds)


def time_ratios(pairs: list[Pair]) -> list[float]:
    return [pair.tepui.seconds / pair.restic.seconds for pair in pairs]


def table_row(name: str, pairs: list[Pair]) -> str:
    ratios = time_ratios(pairs)
    cells = [
        name,
        f"{figure(median(pair.changed_bytes for pair in pairs) / 1e6)} MB",
        f"{figure(median(pair.tepui.stored_bytes for pair in pairs) / 1e6)} MB",
        f"{figure(median(pair.restic.stored_bytes for pair in pairs) / 1e6)} MB",
        quantity(median(pair.tepui.seconds for pair in pairs), "s"),
        quantity(median(pair.restic.seconds for pair in pairs), "s"),
        f"{min(ratios):.2f} to {max(ratios):.2f}",
    ]
    return f"| {' | '.join(cells)} |"


def report(results: dict[str, list[Pair]], bound_mib: int, facts: dict[str, Any]) -> str:
    pairs = [pair for row in results.values() for pair in row]
    peak_mib = max(pair.tepui.peak_mib for pair in pairs)
    return Path(__file__).with_name("template.md").read_text().format(
        adjacent_percent=stored_percent(results, ADJACENT),
        adjacent_ratio=median(time_ratios(results[ADJACENT])),
        scattered_percent=stored_percent(results, SCATTERED),
        scattered_ratio=median(time_ratios(results[SCATTERED])),
        rows="\n".join(table_row(row, results[row]) for row in results),
        peak_mib=peak_mib, restic_mib=max(pair.restic.peak_mib for pair in pairs),
        bound_mib=bound_mib,
        background=median(pair.tepui.background_seconds for pair in results[FIRST]),
        changed=files.CHANGED_PERCENT, page_kib=files.PAGE_BYTES // 1024,
        tables=len(files.TABLE_PERCENTS), tables_percent=sum(files.TABLE_PERCENTS),
        **facts,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tepui", type=Path, help="a release build of Tepui")
    parser.add_argument("--out", type=Path, default=PUBLISHED, help="the report's directory")
    parser.add_argument("--megabytes", type=int, default=1000, help="the data, 200 to 20000")
    parser.add_argument("--rounds", type=int, default=4, help="pairs of each backup, 1 to 100")
    flags = parser.parse_args()
    bound = MEMORY_BOUND.search(REFERENCE.read_text())
    if not bound:
        parser.error(f"{REFERENCE} does not state the memory of one restic process")
    size = flags.megabytes * 10**6
    for holds, problem in [
        (flags.tepui.is_file(), f"{flags.tepui} is not a program"),
        # With less data, the daily allowance lets the cluster verify during a later measurement.
        (200 <= flags.megabytes <= 20_000, "--megabytes must be from 200 to 20000"),
        (1 <= flags.rounds <= 100, "--rounds must be from 1 to 100"),
        (os.geteuid() == 0, "the agent needs root"),
        (shutil.which("restic"), "restic is not installed"),
        ((CGROUPS / "cpuacct").exists(), "processes are found by cgroup v1, which is not mounted"),
        (shutil.disk_usage("/var/tmp").free > 4 * size, "/var/tmp needs four times --megabytes"),
    ]:
        if not holds:
            parser.error(problem)
    isolate(parser)
    binary = flags.tepui.resolve()
    facts = {
        "commit": commit(), "host": host(), "before": busy_cores(),
        "build": build(binary),
        "restic": output("restic", "version"),
        "megabytes": flags.megabytes, "rounds": flags.rounds,
    }
    results: dict[str, list[Pair]] = defaultdict(list)
    uploads = []
    # /var/tmp is on a disk. In memory, writes would cost no fsync.
    with tempfile.TemporaryDirectory(prefix="backup-cost-", dir="/var/tmp") as top:
        os.chmod(top, 0o755)
        for number in range(flags.rounds):
            site = Site(binary, Path(top) / "site")
            site.directory.mkdir(mode=0o755)
            with removing(site):
                uploads.append(measure_round(site, number, size, results))
    facts |= {"uploads": round(median(uploads), -2), "after": busy_cores()}
    text = report(results, int(bound[1]) * 1024, facts)
    print(text.partition("\n- ")[0], end="")
    flags.out.mkdir(parents=True, exist_ok=True)
    (flags.out / "backup-cost.md").write_text(text)


if __name__ == "__main__":
    main()
