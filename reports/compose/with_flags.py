"""Previews each valid file of the corpus, adding the flags that its refusals name.

Usage: with_flags.py TEPUI DIRECTORY_OF_CORPUS_PY

Prints the number of files, of those accepted as they are, and of those accepted with flags. The
first refusal of each other file goes to standard error.
"""

import importlib
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROUNDS_MAX = 8
REFUSAL = re.compile(r"\S+\.ya?ml:\d+: \S+: ")
FLAG = re.compile(r"`(--(?:domain|port|mount|allow-path|profile)) ([^`]+)`")


def named_flags(output: str, known: list[str]) -> list[str]:
    """The first flag that each refusal names, with a free value in place of each example."""
    flags: list[str] = []
    for line in output.splitlines():
        found = FLAG.search(line)
        if found and REFUSAL.search(line) and not line.startswith("WARNING"):
            number = len(known) + len(flags)
            value = found[2].replace("shop.example.com", f"site{number}.example")
            value = re.sub(r"=PORT$", f"={20000 + number}", value)
            flags += [found[1], value]
    return flags


def needed_flags(tepui: str, file: Path) -> list[str] | None:
    kept = {key: value for key, value in os.environ.items() if key.startswith("TEPUI_")}
    env = kept | {"HOME": str(file.parent), "PATH": os.defpath, "PWD": str(file.parent)}
    flags: list[str] = []
    for _ in range(ROUNDS_MAX):
        command = [tepui, "run", "--dry-run", file.name, *flags]
        done = subprocess.run(
            command, cwd=file.parent, env=env, capture_output=True, text=True, check=False
        )
        if done.returncode == 0:
            return flags
        more = named_flags(done.stderr, flags)
        if not more:
            break
        flags += more
    refusals = [line for line in done.stderr.splitlines() if line.startswith("tepui: ")]
    print(file.parent.name, *refusals[:1], file=sys.stderr)
    return None


def main() -> None:
    tepui, directory = sys.argv[1], Path(sys.argv[2])
    sys.path.append(str(directory))
    corpus = importlib.import_module("corpus")
    results = []
    for case in corpus.valid_cases(directory / "corpus"):
        with tempfile.TemporaryDirectory() as root:
            file = corpus.lay_out(directory / "corpus", case, Path(root).resolve())
            results.append(needed_flags(tepui, file))
    print(len(results), results.count([]), len(results) - results.count(None))


main()
