#!/usr/bin/env -S python3 -B
"""Runs an array of trivial members on Tepui, Slurm and HyperQueue, and writes the report.

Needs root, cgroup v1 with `cpuacct`, `unshare` and `ip`. All processes run in a new network
namespace that has only loopback.
"""

import argparse
import os
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from statistics import median

# The code that starts, measures and removes a cluster is that of the report on Nomad.
sys.path.append(str(Path(__file__).resolve().parents[1] / "nomad"))

from compare import (
    PUBLISHED,
    build,
    busy_cores,
    commit,
    host,
    isolate,
    quantity,
    removing,
    spread,
)
from queues import PROGRAM, SLOTS, HyperQueue, Queue, Slurm, TepuiQueue, program
from systems import CGROUPS, Samples

NAMES: dict[type[Queue], str] = {TepuiQueue: "Tepui", Slurm: "Slurm", HyperQueue: "HyperQueue"}
WARM_UP = 5
# Tepui removes an ended container up to 5 s later, which is part of its cost.
CLEAN_UP = 6


def cpu_seconds(queue: Queue) -> dict[str, float]:
    def of(role: str) -> float:
        groups = CGROUPS.glob(f"cpuacct/{queue.prefix}-{role}")
        return sum(int((group / "cpuacct.usage").read_text()) for group in groups) / 1e9

    total, servers, clients = queue.cpu_ms() / 1e3, of("servers"), of("clients")
    rest = round(total - servers - clients, 6)
    return {"cpu": total, "servers": servers, "clients": clients, "rest": rest}


def measure(queue: Queue, members: int, samples: Samples) -> None:
    with removing(queue):
        queue.start()
        queue.run(WARM_UP)
        before, begin = cpu_seconds(queue), time.monotonic()
        queue.run(members)
        samples["wall"].append(time.monotonic() - begin)
        time.sleep(CLEAN_UP)
        for part, seconds in cpu_seconds(queue).items():
            samples[part].append(seconds - before[part])


def row(name: str, samples: Samples) -> str:
    cpu, *parts = (
        quantity(median(samples[part]), "s")
        for part in ["cpu", "servers", "rest", "clients", "wall"]
    )
    return f"| {name} | {cpu} | {spread(samples['cpu'], 's')} | {' | '.join(parts)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tepui", help="a release build of Tepui")
    parser.add_argument("python", help="a Python that has the package hyperqueue")
    parser.add_argument("--out", type=Path, default=PUBLISHED, help="the report's directory")
    parser.add_argument("--members", type=int, default=1000, help="the array's size, 1 to 100000")
    parser.add_argument("--rounds", type=int, default=2, help="runs of each system, 1 to 100")
    flags = parser.parse_args()
    binaries: dict[type[Queue], Path] = {}
    for kind, name in zip(NAMES, [flags.tepui, "slurmctld", flags.python], strict=True):
        binaries[kind] = program(name) or parser.error(f"{name} is not a program")
    for holds, problem in [
        (1 <= flags.members <= 100_000, "--members must be from 1 to 100000"),
        (1 <= flags.rounds <= 100, "--rounds must be from 1 to 100"),
        (os.geteuid() == 0, "isolated tasks need root"),
        ((CGROUPS / "cpuacct").exists(), "CPU time is read from cgroup v1, which is not mounted"),
    ]:
        if not holds:
            parser.error(problem)
    isolate(parser)
    facts = {"commit": commit(), "host": host(), "before": busy_cores()}
    results: dict[type[Queue], Samples] = {kind: defaultdict(list) for kind in NAMES}
    versions = {}
    # /var/tmp is on a disk. In memory, writes would cost no fsync.
    with tempfile.TemporaryDirectory(prefix="queue-cost-", dir="/var/tmp") as top:
        os.chmod(top, 0o755)
        for _ in range(flags.rounds):
            for kind, name in NAMES.items():
                print(f"{time.strftime('%T')} {name}", file=sys.stderr)
                directory = Path(top) / name
                directory.mkdir(mode=0o755)
                queue = kind(binaries[kind], directory)
                measure(queue, flags.members, results[kind])
                versions[name] = f"`{queue.version()}`"
    rows = "\n".join(row(NAMES[kind], samples) for kind, samples in results.items())
    print(rows)
    del versions["Tepui"]
    totals = {NAMES[kind]: quantity(median(each["cpu"]), "s") for kind, each in results.items()}
    flags.out.mkdir(parents=True, exist_ok=True)
    template = Path(__file__).with_name("template.md").read_text()
    (flags.out / "queue-cost.md").write_text(template.format(
        rows=rows, members=flags.members, rounds=flags.rounds, slots=SLOTS, program=PROGRAM,
        build=build(binaries[TepuiQueue]), clean_up=CLEAN_UP, versions=", ".join(versions.values()),
        after=busy_cores(), **totals, **facts,
    ))


if __name__ == "__main__":
    main()
