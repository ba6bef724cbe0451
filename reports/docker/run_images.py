#!/usr/bin/env -S python3 -B
"""Times `tepui run` beside `docker run` with the same images, and writes the report.

Needs root, cgroup v1 with `cpuacct`, `unshare` and `ip`. All processes run in a new network
namespace that has only loopback.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from pathlib import Path
from statistics import median

# The code that starts and removes daemons is that of the report on Nomad.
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
from systems import Processes, Samples, output, request, wait_for

REGISTRY_PORT = 5000
OLD, NEW = (f"127.0.0.1:{REGISTRY_PORT}/site:{tag}" for tag in ["old", "new"])
# Ordinary files of several kinds, which make layers like those of an application's image.
LAYERS = ["/usr/include", "/usr/lib/gcc", "/usr/lib/python3", "/usr/share/perl"]
LINE_BYTES = 75
CACHED_RUNS = 5
PROGRAMS = ["dockerd", "docker", "docker-registry", "umoci", "skopeo", "busybox"]
FIRST, CACHED = "first pull and run", "a cached image"
# Each row's image, command, and runs in a round. The order matters.
ROWS = {
    FIRST: (OLD, "true", 1),
    "the same image with one new small layer": (NEW, "true", 1),
    CACHED: (NEW, "true", CACHED_RUNS),
    "a million lines of output": (NEW, f"yes {'x' * (LINE_BYTES - 1)} | head -n 1000000", 1),
}


class Runtime(Processes, ABC):
    """The daemons of one system, with an empty store of images."""

    @abstractmethod
    def start(self) -> None:
        """Returns when the system can run a container."""

    @abstractmethod
    def arguments(self, image: str) -> list[str]:
        """The client's arguments before the container's command."""

    def call(self, *arguments: str) -> bool:
        """Runs the client, and returns whether it has succeeded."""
        variables = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.directory),
            "DOCKER_HOST": f"unix://{self.directory}/socket",
        }
        with (self.directory / "client.log").open("w") as log:
            ended = subprocess.run(
                [self.binary, *arguments],
                env=variables, check=False,
                stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log,
            )
        return ended.returncode == 0

    def measure(self, samples: Samples) -> None:
        for name, (image, command, runs) in ROWS.items():
            for _ in range(runs):
                os.sync()
                begin = time.monotonic()
                if not self.call(*self.arguments(image), "sh", "-c", command):
                    raise RuntimeError(f"{self.binary.name} failed to run {name}")
                samples[name].append(time.monotonic() - begin)


class Tepui(Runtime):
    def start(self) -> None:
        self.spawn_program(
            "local", "daemons", "env",
            f"TEPUI_STATE_DIR={self.directory}/state", f"TEPUI_CGROUPS_ROOT={self.prefix}-tasks",
            self.binary, "local", "--masters=1", "--agents=1", f"--work_dir={self.directory}/work",
        )
        wait_for("a first command", lambda: self.call("run", "--", "true"))

    def arguments(self, image: str) -> list[str]:
        return ["run", "--cpus=1", f"--image={image}", "--"]


class Docker(Runtime):
    def start(self) -> None:
        self.spawn_program(
            "dockerd", "daemons", "dockerd", "--bridge=none", "--iptables=false",
            f"--host=unix://{self.directory}/socket", f"--pidfile={self.directory}/pid",
            f"--data-root={self.directory}/data", f"--exec-root={self.directory}/exec",
            f"--cgroup-parent=/{self.prefix}-tasks",
        )
        wait_for("Docker Engine", lambda: self.call("info"))

    def arguments(self, image: str) -> list[str]:
        return ["run", "--rm", "--network=host", image]


def push_images(registry: Processes, busybox: Path) -> int:
    """Starts the registry, pushes both images, and returns their compressed size in MB."""
    directory = registry.directory
    (directory / "config.yaml").write_text(
        f"version: 0.1\nhttp:\n  addr: 127.0.0.1:{REGISTRY_PORT}\n"
        f"storage:\n  filesystem:\n    rootdirectory: {directory}/blobs\n"
    )
    registry.spawn("registry", "daemons", "serve", "config.yaml")
    programs = directory / "bin"
    programs.mkdir()
    shutil.copy(busybox, programs / "sh")
    for name in ["true", "yes", "head"]:
        (programs / name).symlink_to("sh")
    layout = directory / "layout"
    old = f"--image={layout}:old"
    output("umoci", "init", f"--layout={layout}")
    output("umoci", "new", old)
    output("umoci", "config", old, "--config.env=PATH=/bin")
    output("umoci", "insert", old, programs, "/bin")
    for path in LAYERS:
        output("umoci", "insert", old, path, path)
    output("umoci", "insert", old, "--tag=new", busybox, "/app")
    wait_for("the registry", lambda: request(REGISTRY_PORT, "/v2/_catalog"))
    for tag, image in [("old", OLD), ("new", NEW)]:
        output(
            "skopeo", "--insecure-policy", "copy", "--dest-tls-verify=false",
            f"oci:{layout}:{tag}", f"docker://{image}",
        )
    return sum(blob.stat().st_size for blob in layout.glob("blobs/*/*")) // 10**6


def typical(samples: list[float]) -> str:
    return quantity(median(samples), "s")


def row(name: str, tepui: list[float], docker: list[float]) -> str:
    cells = [name, typical(tepui), spread(tepui, "s"), typical(docker), spread(docker, "s")]
    return f"| {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tepui", type=Path, help="a release build of Tepui")
    parser.add_argument("--out", type=Path, default=PUBLISHED, help="the report's directory")
    parser.add_argument("--rounds", type=int, default=5, help="runs of each system, 1 to 100")
    flags = parser.parse_args()
    found = {}
    for name in PROGRAMS:
        found[name] = Path(shutil.which(name) or parser.error(f"{name} is not installed"))
    for holds, problem in [
        (flags.tepui.is_file(), f"{flags.tepui} is not a program"),
        (1 <= flags.rounds <= 100, "--rounds must be from 1 to 100"),
        (os.geteuid() == 0, "containers need root"),
        (all(map(os.path.isdir, LAYERS)), f"the images are made of {', '.join(LAYERS)}"),
    ]:
        if not holds:
            parser.error(problem)
    isolate(parser)
    facts = {"commit": commit(), "host": host(), "before": busy_cores()}
    binaries: dict[type[Runtime], Path] = {Tepui: flags.tepui.resolve(), Docker: found["docker"]}
    results: dict[type[Runtime], Samples] = {kind: defaultdict(list) for kind in binaries}
    with tempfile.TemporaryDirectory(prefix="images-", dir="/var/tmp") as top:
        os.chmod(top, 0o755)
        registry = Processes(found["docker-registry"], Path(top) / "registry")
        # Its default prefix begins with that of Docker, whose removal would then include it.
        registry.prefix = f"{Path(top).name}-registry"
        registry.directory.mkdir()
        with removing(registry):
            megabytes = push_images(registry, found["busybox"])
            for kind in list(binaries) * flags.rounds:
                print(f"{time.strftime('%T')} {kind.__name__}", file=sys.stderr)
                runtime = kind(binaries[kind], Path(top) / kind.__name__)
                runtime.directory.mkdir(mode=0o755)
                with removing(runtime):
                    runtime.start()
                    runtime.measure(results[kind])
    rows = "\n".join(row(name, results[Tepui][name], results[Docker][name]) for name in ROWS)
    print(rows)
    flags.out.mkdir(parents=True, exist_ok=True)
    template = Path(__file__).with_name("template.md").read_text()
    (flags.out / "docker.md").write_text(template.format(
        rows=rows, rounds=flags.rounds, cached_runs=CACHED_RUNS, megabytes=megabytes,
        line_bytes=LINE_BYTES, build=build(flags.tepui),
        docker=output(found["dockerd"], "--version"),
        tepui_first=typical(results[Tepui][FIRST]), docker_first=typical(results[Docker][FIRST]),
        tepui_cached=typical(results[Tepui][CACHED]),
        docker_cached=typical(results[Docker][CACHED]),
        after=busy_cores(), **facts,
    ))


if __name__ == "__main__":
    main()
