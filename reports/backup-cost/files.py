"""The files of a volume, and the changes between its backups."""

import math
from pathlib import Path
from random import Random

PAGE_BYTES = 8192
CHANGED_PERCENT = 1
# Each table's share of all data, in percent. The rest is uploads.
TABLE_PERCENTS = [25, 12, 6, 4, 2, 1]
UPLOAD_BYTES_MEDIAN, UPLOAD_BYTES_MAX = 50_000, 20_000_000
# Each # becomes a random digit, so the rows compress, but no two pages are the same.
ROW = (
    b"order=############ customer=######## item=###### price=####.## "
    b"created=2026-##-##T##:##:##Z status=shipped currency=EUR qty=##"
).ljust(128)
DIGITS = bytes(ord("0") + value % 10 for value in range(256))
PAGES_PER_WRITE = 64


def table_pages(random: Random, count: int) -> bytearray:
    rows = count * PAGE_BYTES // len(ROW)
    pages = bytearray(ROW * rows)
    for column, character in enumerate(ROW):
        if character == ord("#"):
            pages[column :: len(ROW)] = random.randbytes(rows).translate(DIGITS)
    return pages


def files_below(directory: Path) -> list[Path]:
    return sorted(path for path in directory.rglob("*") if path.is_file())


def bytes_below(directory: Path) -> int:
    return sum(file.stat().st_size for file in files_below(directory))


def create(volume: Path, size: int, random: Random) -> None:
    """Fills an empty directory with exactly `size` bytes."""
    (volume / "tables").mkdir()
    for number, percent in enumerate(TABLE_PERCENTS):
        pages = size * percent // 100 // PAGE_BYTES
        with (volume / f"tables/{number}").open("wb") as table:
            for start in range(0, pages, PAGES_PER_WRITE):
                table.write(table_pages(random, min(PAGES_PER_WRITE, pages - start)))
    remaining = size - bytes_below(volume)
    number = 0
    while remaining > 0:
        length = math.ceil(random.lognormvariate(math.log(UPLOAD_BYTES_MEDIAN), 1.7))
        length = min(length, UPLOAD_BYTES_MAX, remaining)
        upload = volume / f"uploads/{number % 64}/{number}"
        upload.parent.mkdir(parents=True, exist_ok=True)
        upload.write_bytes(random.randbytes(length))
        remaining -= length
        number += 1


def change(volume: Path, random: Random, *, is_scattered: bool) -> int:
    """Overwrites a part of each table, and some uploads. Returns the bytes that it has written."""
    written = 0
    for path in files_below(volume / "tables"):
        pages = path.stat().st_size // PAGE_BYTES
        count = round(pages * CHANGED_PERCENT / 100)
        if is_scattered:
            chosen = random.sample(range(pages), count)
        else:
            first = random.randrange(pages - count)
            chosen = list(range(first, first + count))
        with path.open("r+b") as table:
            for page in chosen:
                table.seek(page * PAGE_BYTES)
                written += table.write(table_pages(random, 1))
    uploads = files_below(volume / "uploads")
    random.shuffle(uploads)
    remaining = bytes_below(volume / "uploads") * CHANGED_PERCENT // 100
    for upload in uploads:
        length = upload.stat().st_size
        if length <= remaining:
            written += upload.write_bytes(random.randbytes(length))
            remaining -= length
    return written
