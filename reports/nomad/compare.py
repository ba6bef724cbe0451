#!/usr/bin/env -S python3 -B
"""Runs the same work on Tepui and on Nomad, and writes the report.

Needs root, cgroup v1 with `cpuacct`, `unshare` and `ip`. All processes run in a new network
namespace that has only loopback.
"""

import argparse
import csv
import ctypes
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from systems import (
    CGROUPS,
    TASK_MIB,
    Nomad,
    Processes,
    Samples,
    System,
    Tepui,
    TepuiInit,
    output,
)

CHECKOUT = Path(__file__).resolve().parents[2]
PUBLISHED = CHECKOUT / "reports/published"
SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
SINGLE_STARTS, WRITES, SHORT_TIMEOUT = 3, 200, 5
CLONE_NEWNET = 0x4000_0000
# Each row's title, and the unit of its samples.
ROWS = {
    "one": ("start one task", "ms"),
    "many": ("start {tasks} tasks", "ms"),
    "cpu": ("CPU time for each of these", "ms"),
    "write": ("one acknowledged write", "ms"),
    "leader": ("the leader is killed", "ms"),
    "init": ("a lost host, `tepui init` beside Nomad's defaults", "s"),
    "default": ("a lost host, default flags", "s"),
    "short": (f"a lost host, both with timeouts of {SHORT_TIMEOUT} s", "s"),
    "servers": ("memory of three idle servers", "MiB"),
    "agent": ("memory of an idle agent", "MiB"),
    "task": ("more memory on the agent for each task", "MiB"),
}


@contextmanager
def cluster(kind: type[System], binary: Path, timeout: int | None) -> Iterator[System]:
    print(f"{time.strftime('%T')} {kind.__name__}", file=sys.stderr)
    # The path must be short: Nomad creates a Unix socket deep inside it.
    directory = binary.with_suffix(".d")
    directory.mkdir(mode=0o755)
    system = kind(binary, directory, timeout)
    with removing(system):
        system.start_servers()
        system.start_agent(0)
        yield system


@contextmanager
def removing(system: Processes) -> Iterator[None]:
    """Removes the cluster at the end. After an error, first shows the end of its logs."""
    try:
        yield
    except Exception:
        for log in sorted(system.directory.glob("*.log")):
            print(f"== {log.name}", *log.read_text().splitlines()[-8:], sep="\n", file=sys.stderr)
        raise
    finally:
        # A second Ctrl-C must not interrupt the removal.
        signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        try:
            system.remove()
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)


def measure_round(system: System, tasks: int, samples: Samples) -> None:
    time.sleep(2)
    agent = system.memory_mib("agents")
    samples["servers"].append(system.memory_mib("servers"))
    samples["agent"].append(agent)
    # These also load the code for tasks, so the next step has a warm agent.
    samples["one"] += [system.launch(f"one{n}", 1) * 1e3 for n in range(SINGLE_STARTS)]
    time.sleep(0.5)
    cpu, agent = system.cpu_ms(), system.memory_mib("agents")
    samples["many"].append(system.launch("many", tasks) * 1e3)
    time.sleep(0.5)
    samples["cpu"].append((system.cpu_ms() - cpu) / tasks)
    samples["task"].append((system.memory_mib("agents") - agent) / tasks)
    samples["write"].append(system.store_jobs([f"job{n}" for n in range(WRITES)]) / WRITES * 1e3)
    samples["short"].append(system.lose_host())
    # The replacements' updates would otherwise compete with the election.
    time.sleep(1)
    samples["leader"].append(system.lose_leader() * 1e3)


def measure(
    binaries: dict[type[System], Path], facts: dict[str, Any]
) -> dict[type[System], Samples]:
    """Adds the interval of pings that `tepui init` has written to `facts`."""
    results: dict[type[System], Samples] = {kind: defaultdict(list) for kind in binaries}
    lost = facts["tasks"] + SINGLE_STARTS
    with cluster(TepuiInit, binaries[Tepui], None) as system:
        assert isinstance(system, TepuiInit)
        facts["ping"] = system.ping_timeout()
        system.launch("many", lost)
        results[Tepui]["init"].append(system.lose_host())
    for kind, binary in binaries.items():
        with cluster(kind, binary, None) as system:
            system.launch("many", lost)
            results[kind]["default"].append(system.lose_host())
    results[Nomad]["init"] = results[Nomad]["default"]
    for _ in range(facts["rounds"]):
        for kind, binary in binaries.items():
            with cluster(kind, binary, SHORT_TIMEOUT) as system:
                measure_round(system, facts["tasks"], results[kind])
    return results


def busy_cores() -> float:
    def seconds() -> float:
        ticks = [int(column) for column in Path("/proc/stat").read_text().split()[1:9]]
        return (sum(ticks) - ticks[3] - ticks[4]) / os.sysconf("SC_CLK_TCK")

    before = seconds()
    time.sleep(1)
    return seconds() - before


def host() -> str:
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 30
    return (
        f"{models[0] if models else 'unknown processor'}, {os.cpu_count()} cores, {gib} GiB, "
        f"Linux {os.uname().release}"
    )


def build(binary: Path) -> str:
    """Describes a `tepui`, and the option of the host that affects the cost of its cgroups."""
    binary = binary.resolve()
    profile = {"release": "release", "debug": "dev"}.get(binary.parent.name, "unknown")
    version = output(binary, "--version").partition("\n")[0]
    option = "with" if "favordynmods" in Path("/proc/mounts").read_text() else "without"
    return (
        f"{os.environ.get('TEPUI_PROFILE', profile)}, of the binary `{version}`, "
        f"on cgroups {option} `favordynmods`"
    )


def figure(value: float, digits: int = 3) -> str:
    return f"{float(f'{value:.{digits}g}'):,g}"


def quantity(value: float, unit: str) -> str:
    """A figure with its unit. Durations are converted to the unit that suits their length."""
    if unit == "ms" and value >= 1000:
        return f"{figure(value / 1000)} s"
    if unit == "s" and value < 1:
        return f"{figure(value * 1000)} ms"
    return f"{figure(value)} {unit}"


def spread(samples: list[float], unit: str) -> str:
    if len(samples) == 1:
        return "one run"
    return f"{quantity(min(samples), unit)} to {quantity(max(samples), unit)}"


def write_report(out: Path, results: dict[type[System], Samples], facts: dict[str, Any]) -> None:
    rows, medians = [], {}
    samples: list[list[object]] = [["measure", "system", "value", "unit"]]
    for key, (title, unit) in ROWS.items():
        title = title.format(**facts)
        for kind, measured in results.items():
            medians[f"{kind.__name__.lower()}_{key}"] = quantity(median(measured[key]), unit)
            samples += [[title, kind.__name__, f"{value:.4g}", unit] for value in measured[key]]
        rows.append(f"| {title} | {medians[f'tepui_{key}']} | {medians[f'nomad_{key}']} |")
    print(*rows, sep="\n")
    out.mkdir(parents=True, exist_ok=True)
    with (out / "nomad.csv").open("w", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows(samples)
    (out / "nomad.md").write_text(Path(__file__).with_name("template.md").read_text().format(
        rows="\n".join(rows), writes=WRITES, lost=facts["tasks"] + SINGLE_STARTS, mib=TASK_MIB,
        **medians, **facts,
    ))


def isolate(parser: argparse.ArgumentParser) -> None:
    """Moves this process to a new network namespace, and makes signals run its cleanup."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        parser.error("cannot create a network namespace")
    output("ip", "link", "set", "lo", "up")
    for number in SIGNALS:
        signal.signal(number, lambda received, _: sys.exit(128 + received))


def commit() -> str:
    changes = output("git", "status", "--porcelain", "--", ":/", ":/!reports/published", ":/!*.md")
    return output("git", "rev-parse", "--short=12", "HEAD") + ("+" if changes else "")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tepui", type=Path, help="a release build of Tepui")
    parser.add_argument("nomad", type=Path, help="Nomad's binary")
    parser.add_argument("--out", type=Path, default=PUBLISHED, help="the report's directory")
    parser.add_argument("--tasks", type=int, default=20, help="tasks that start at once, 1 to 100")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each system, 1 to 100")
    flags = parser.parse_args()
    for holds, problem in [
        (1 <= flags.tasks <= 100, "--tasks must be from 1 to 100"),
        (1 <= flags.rounds <= 100, "--rounds must be from 1 to 100"),
        (flags.tepui.is_file() and flags.nomad.is_file(), "both binaries must be files"),
        (os.geteuid() == 0, "isolated tasks need root"),
        ((CGROUPS / "cpuacct").exists(), "CPU time is read from cgroup v1, which is not mounted"),
        (not any(CGROUPS.glob("*/nomad")), f"{CGROUPS}/*/nomad exists: is another Nomad running?"),
    ]:
        if not holds:
            parser.error(problem)
    isolate(parser)
    facts = {
        "commit": commit(),
        "build": build(flags.tepui),
        "nomad": output(flags.nomad.resolve(), "version").partition("\n")[0],
        "tasks": flags.tasks, "rounds": flags.rounds, "host": host(), "before": busy_cores(),
    }
    # /var/tmp is on a disk. In memory, writes would cost neither system an fsync.
    with tempfile.TemporaryDirectory(prefix="versus-", dir="/var/tmp") as top:
        os.chmod(top, 0o755)
        # Other users of the same file would share its pages, and so lower the measured memory.
        binaries: dict[type[System], Path] = {
            Tepui: Path(shutil.copy(flags.tepui, f"{top}/tepui")),
            Nomad: Path(shutil.copy(flags.nomad, f"{top}/nomad")),
        }
        output("sync", *binaries.values())
        results = measure(binaries, facts)
    write_report(flags.out, results, facts | {"after": busy_cores()})


if __name__ == "__main__":
    main()
