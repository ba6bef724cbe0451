#!/usr/bin/env python3
"""Builds the manual as a site with a search, from the Markdown files and the OpenAPI description.

The index of the manual is the table of contents. Fails if a link in the site leads nowhere.
Uses mdbook from PATH, or else installs it with Cargo into $TEPUI_TOOLS or target/tools.
"""

import argparse
import hashlib
import html
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import unquote

import api

HERE = Path(__file__).resolve().parent
DOCS = HERE.parent
CHECKOUT = DOCS.parent.parent
INDEX = DOCS / "README.md"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", CHECKOUT / "target"))
MDBOOK_VERSION = "0.5.4"

LINK = re.compile(r"\[((?:[^][]|\[[^][]*\])*)\]\(([^()\s]+)\)")
FENCED = re.compile(r"(^ *```.*?^ *```$)", re.DOTALL | re.MULTILINE)
ROW = re.compile(r"\| \[(.+?)\]\((.+?)\) \| (.+) \|")
INLINE_SCRIPT = re.compile(r"<script>(.*?)</script>", re.DOTALL)


def mdbook() -> str:
    root = Path(os.environ.get("TEPUI_TOOLS", TARGET / "tools")) / "mdbook"
    for program in [shutil.which("mdbook", path=root / "bin"), shutil.which("mdbook")]:
        if program and subprocess.check_output([program, "--version"]).startswith(b"mdbook v0.5."):
            return program
    print(f"Installing mdbook into {root}, which takes a few minutes.", file=sys.stderr)
    flags = ["--locked", "--no-default-features", "--features=search", f"--version={MDBOOK_VERSION}"]
    subprocess.run(["cargo", "install", "mdbook", *flags, f"--root={root}"], check=True)
    return str(root / "bin/mdbook")


def place_of(file: Path) -> Path:
    """Where a file of the checkout is in the site."""
    if file == CHECKOUT / "README.md":
        return Path("about.md")
    place = file.relative_to(DOCS if file.is_relative_to(DOCS) else CHECKOUT)
    if place.name == "README.md":
        return place.with_name("index.md")
    if place.suffix in (".md", ".png", ".svg", ".json", ".csv"):
        return place
    # Browsers display text only under this ending.
    return place.with_name(place.name + ".txt")


class Book:
    """The sources for mdBook, while they are being collected."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.pages: list[Path] = [INDEX]
        self.leads: dict[Path, str] = {}

    def write(self, place: Path, content: bytes) -> None:
        file = self.directory / place
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)

    def link(self, page: Path, found: re.Match[str]) -> str:
        """Rewrites a link on `page`, and adds its target to the book."""
        text, target = found.groups()
        path, mark, anchor = target.partition("#")
        if not path or "://" in path:
            return found[0]
        file = (page.parent / path).resolve()
        # Directories and scripts are of use only in a checkout.
        if file.is_dir() or file.read_bytes().startswith(b"#!"):
            return text
        if file.suffix != ".md":
            self.write(place_of(file), file.read_bytes())
        elif file not in self.pages:
            self.pages.append(file)
        return f"[{text}]({os.path.relpath(place_of(file), place_of(page).parent)}{mark}{anchor})"

    def add_page(self, page: Path) -> None:
        parts = FENCED.split(page.read_text())
        for index in range(0, len(parts), 2):
            parts[index] = LINK.sub(lambda found: self.link(page, found), parts[index])
        title, _, body = "".join(parts).partition("\n")
        # The index describes a page in the words that readers search for.
        if page in self.leads:
            title += f'\n\n<span class="lead">{self.leads[page]}</span>\n'
        self.write(place_of(page), f"{title}\n{body}".encode())

    def contents(self) -> list[str]:
        """Reads the index, and returns the lines of SUMMARY.md."""
        lines = ["[Contents](index.md)"]
        for line in INDEX.read_text().splitlines():
            if line.startswith("##"):
                lines.append("# " + line.lstrip("# "))
            elif row := ROW.fullmatch(line):
                page = (DOCS / row[2]).resolve()
                self.pages.append(page)
                self.leads[page] = row[3]
                lines.append(f"- [{row[1]}]({place_of(page)})")
                if page == DOCS / "reference/api.md":
                    lines += [f"  - [Routes]({api.ROUTES})", f"  - [Types]({api.TYPES})"]
        return lines

    def collect(self) -> None:
        lines = [*self.contents(), "# Other pages"]
        listed = len(self.pages)
        # The list grows while it is read, until it has every page that another one links to.
        for page in self.pages:
            self.add_page(page)
        for page in sorted(self.pages[listed:]):
            title = page.read_text().partition("\n")[0].lstrip("# ")
            lines.append(f"- [{title}]({place_of(page)})")
        self.write(Path("SUMMARY.md"), "\n\n".join(lines).encode())
        description = json.loads((CHECKOUT / "runtime/api/openapi.json").read_text())
        for place, text in api.pages(description).items():
            self.write(Path(place), text.encode())


def move_scripts_to_files(site: Path, page: Path) -> None:
    """Masters serve the site beside the web UI, so its pages may not run inline scripts."""

    def move(found: re.Match[str]) -> str:
        file = site / f"inline-{hashlib.sha256(found[1].encode()).hexdigest()[:8]}.js"
        file.write_text(found[1])
        return f'<script src="{os.path.relpath(file, page.parent)}"></script>'

    page.write_text(INLINE_SCRIPT.sub(move, page.read_text()))


def broken_links(site: Path) -> list[str]:
    texts = {page: page.read_text() for page in site.rglob("*.html") if page.name != "404.html"}
    problems = []
    for page, text in texts.items():
        for target in re.findall(r'<(?:a|img) [^>]*?(?:href|src)="([^":]+)"', text):
            path, _, anchor = unquote(html.unescape(target)).partition("#")
            file = (page.parent / path).resolve() if path else page
            if not file.exists() or (anchor and file in texts and f'id="{anchor}"' not in texts[file]):
                problems.append(f"{page.relative_to(site)}: {target}")
    return problems


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", nargs="?", type=Path, default=TARGET / "manual", help="[default: target/manual]")
    out = parser.parse_args().out
    if out.exists() and any(out.iterdir()) and not (out / ".nojekyll").exists():
        sys.exit(f"error: {out} has other files than a built site: choose an empty directory")
    with tempfile.TemporaryDirectory() as scratch:
        root = Path(scratch).resolve()
        book = Book(root / "src")
        book.collect()
        for name in ["book.toml", "manual.css", "rank.js"]:
            shutil.copy(HERE / name, root)
        # An empty list of fonts leaves mdBook's own out.
        (root / "theme/fonts").mkdir(parents=True)
        (root / "theme/fonts/fonts.css").write_text("")
        subprocess.run([mdbook(), "build", root], check=True, env={**os.environ, "MDBOOK_LOG": "warn"})
        site = root / "book"
        # mdBook drops that file, but the pages still load it.
        (site / "fonts").mkdir(exist_ok=True)
        (site / "fonts/fonts.css").write_text("/* The manual uses the system's fonts. */\n")
        for page in site.rglob("*.html"):
            move_scripts_to_files(site, page)
        if problems := broken_links(site):
            sys.exit("error: these links lead nowhere:\n" + "\n".join(problems))
        shutil.rmtree(out, ignore_errors=True)
        shutil.copytree(site, out)
    print(out / "index.html")


if __name__ == "__main__":
    main()
