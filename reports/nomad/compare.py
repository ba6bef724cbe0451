#!/usr/bin/env -S python3 -B
"""Runs the same work on Tepui and on Nomad, and writes the report and the README's headline.

Needs root, cgroup v1 with `cpuacct`, `unshare` and `ip`. All processes run in a new network
namespace that has only loopback.
"""

import argparse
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

from systems import CGROUPS, TASK_MIB, Nomad, Processes, Samples, System, Tepui, output

CHECKOUT = Path(__file__).resolve().parents[2]
PUBLISHED = CHECKOUT / "reports/published"
HEADLINE = re.compile(r"(?<=<!-- nomad -->\n).*?(?=<!-- /nomad -->)", re.DOTALL)
SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
SINGLE_STARTS, WRITES, SHORT_TIMEOUT = 3, 200, 5
CLONE_NEWNET = 0x4000_0000
ROWS = {
    "one": "start one task, ms",
    "many": "start {tasks} tasks, ms",
    "cpu": "CPU for each of these, ms",
    "write": "one acknowledged write, ms",
    "leader": "the leader is killed: until a new task runs, ms",
    "short": f"a host is lost, timeouts of {SHORT_TIMEOUT} s: until its tasks run elsewhere, s",
    "default": "a host is lost, default timeouts: until its tasks run elsewhere, s",
    "servers": "memory of three idle servers, MiB",
    "agent": "memory of an idle agent, MiB",
    "task": "more memory on the agent for each idle task, MiB",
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
    samples["short"].append(system.lose_host()())
    # The replacements' updates would otherwise compete with the election.
    time.sleep(1)
    samples["leader"].append(system.lose_leader() * 1e3)


def measure(binaries: dict[type[System], Path], tasks: int, deadline: float) -> list[Samples]:
    results: dict[type[System], Samples] = {kind: defaultdict(list) for kind in binaries}
    # Tepui's default timeout is long, and its cluster is idle meanwhile. Nomad's turn fits in.
    with cluster(Tepui, binaries[Tepui], None) as tepui:
        tepui.launch("many", tasks + SINGLE_STARTS)
        replaced = tepui.lose_host()
        with cluster(Nomad, binaries[Nomad], None) as nomad:
            nomad.launch("many", tasks + SINGLE_STARTS)
            results[Nomad]["default"].append(nomad.lose_host()())
        results[Tepui]["default"].append(replaced())
    longest = 0.0
    while not longest or time.monotonic() + longest * 1.2 < deadline:
        begin = time.monotonic()
        for kind, binary in binaries.items():
            with cluster(kind, binary, SHORT_TIMEOUT) as system:
                measure_round(system, tasks, results[kind])
        longest = max(longest, time.monotonic() - begin)
    return [results[Tepui], results[Nomad]]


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
    option = "with" if "favordynmods" in Path("/proc/mounts").read_text() else "without"
    return (
        f"{models[0] if models else 'unknown processor'}, {os.cpu_count()} cores, {gib} GiB, "
        f"Linux {os.uname().release}, cgroups {option} `favordynmods`"
    )


def figure(value: float, digits: int = 3) -> str:
    return f"{float(f'{value:.{digits}g}'):g}"


def write_report(out: Path, tepui: Samples, nomad: Samples, facts: dict[str, Any]) -> None:
    def cells(values: list[float]) -> str:
        spread = f"{figure(min(values))} to {figure(max(values))}" if values[1:] else "one run"
        return f"{figure(median(values))} | {spread}"

    ratios = {key: figure(median(nomad[key]) / median(tepui[key]), 2) for key in ROWS}
    rows = [
        f"| {title.format(**facts)} | {cells(tepui[key])} | {cells(nomad[key])} | {ratios[key]} |"
        for key, title in ROWS.items()
    ]
    out.mkdir(parents=True, exist_ok=True)
    (out / "nomad.md").write_text(Path(__file__).with_name("template.md").read_text().format(
        rows="\n".join(rows), rounds=len(tepui["many"]), singles=SINGLE_STARTS, writes=WRITES,
        lost=facts["tasks"] + SINGLE_STARTS, mib=TASK_MIB, timeout=SHORT_TIMEOUT, **facts,
    ))
    headline = (
        f"[On the same host](reports/published/nomad.md), Nomad needs {ratios['cpu']} times Tepui's"
        f" CPU to start an isolated task,\n{ratios['write']} times as long for a write, and"
        f" {ratios['agent']} times the memory for an idle agent. With default timeouts,\nthe tasks"
        f" of a lost host run again after {nomad['default'][0]:.0f} s on Nomad, and after"
        f" {tepui['default'][0]:.0f} s on Tepui.\n"
    )
    print(*rows, headline, sep="\n", end="")
    if out.resolve() == PUBLISHED:
        readme = CHECKOUT / "README.md"
        readme.write_text(HEADLINE.sub(headline, readme.read_text()))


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
    parser.add_argument("--out", type=Path, default=PUBLISHED, help="write only the report, here")
    parser.add_argument("--tasks", type=int, default=20, help="tasks that start at once, 1 to 100")
    parser.add_argument("--seconds", type=int, default=235, help="add rounds while they fit in it")
    flags = parser.parse_args()
    deadline = time.monotonic() + flags.seconds
    for holds, problem in [
        (1 <= flags.tasks <= 100, "--tasks must be from 1 to 100"),
        (flags.tepui.is_file() and flags.nomad.is_file(), "both binaries must be files"),
        (os.geteuid() == 0, "isolated tasks need root"),
        ((CGROUPS / "cpuacct").exists(), "CPU time is read from cgroup v1, which is not mounted"),
        (not any(CGROUPS.glob("*/nomad")), f"{CGROUPS}/*/nomad exists: is another Nomad running?"),
        (HEADLINE.search((CHECKOUT / "README.md").read_text()), "README.md lacks <!-- nomad -->"),
    ]:
        if not holds:
            parser.error(problem)
    isolate(parser)
    facts = {
        "commit": commit(),
        "tepui": output(flags.tepui.resolve(), "--version").partition("\n")[0],
        "nomad": output(flags.nomad.resolve(), "version").partition("\n")[0],
        "tasks": flags.tasks, "host": host(), "before": busy_cores(),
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
        tepui, nomad = measure(binaries, flags.tasks, deadline)
    write_report(flags.out, tepui, nomad, facts | {"after": busy_cores()})


if __name__ == "__main__":
    main()
