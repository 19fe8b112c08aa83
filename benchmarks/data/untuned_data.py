"""Seeded generators for the inputs of the untuned pipelines."""

import csv
import itertools
import json
import random
from collections.abc import Callable, Iterator
from pathlib import Path

FILES = 4
START_TIME = 1_700_000_000
COUNTRIES = ("de", "fr", "it", "es", "no", "se", "pl", "us", "ca", "br", "in", "jp")
FIRST_NAMES = ("ann", "bo", "carla", "dev", "emil", "fatima", "gus", "hana", "ivan", "jo")
LAST_NAMES = ("smith", "berg", "rossi", "khan", "sato", "silva", "novak", "meyer", "dubois")
SECTIONS = ("products", "users", "orders", "search", "cart", "reviews", "help", "images")
CUSTOMERS = 80_000


def _parts(folder: Path, extension: str, records: float) -> Iterator[tuple[Path, range]]:
    """Yield the path of each file and the numbers of its records."""
    folder.mkdir(parents=True, exist_ok=True)
    per_file = max(1, int(records) // FILES)
    for part in range(FILES):
        yield folder / f"{part:02}.{extension}", range(part * per_file, (part + 1) * per_file)


def access_logs(folder: Path, scale: float) -> None:
    """Write web server logs, in which one line in 200 is truncated."""
    rng = random.Random(1)
    statuses = (200,) * 16 + (301, 304, 404, 500)
    for path, numbers in _parts(folder, "log", 240_000 * scale):
        with path.open("w") as file:
            for number in numbers:
                visitor = int(20_000 * scale * rng.random() ** 2)
                line = (
                    f"10.{visitor >> 16}.{visitor >> 8 & 255}.{visitor & 255} - - "
                    f"[{rng.randint(1, 7):02}/Mar/2024:{number // 3600 % 24:02}:"
                    f"{number // 60 % 60:02}:{number % 60:02} +0000] "
                    f'"GET /{rng.choice(SECTIONS)}/{rng.randrange(5000)} HTTP/1.1" '
                    f"{rng.choice(statuses)} {rng.randrange(50_000)}"
                )
                file.write((line if number % 200 else line[:30]) + "\n")


def customers(folder: Path, scale: float) -> None:
    """Write CSV files of customers with untidy names, emails and phone numbers."""
    rng = random.Random(2)
    for path, numbers in _parts(folder, "csv", CUSTOMERS * scale):
        with path.open("w", newline="") as file:
            writer = csv.writer(file, lineterminator="\n")
            writer.writerow(["customer_id", "name", "email", "phone", "country"])
            for number in numbers:
                first, last = rng.choice(FIRST_NAMES), rng.choice(LAST_NAMES)
                name = rng.choice((f"{first} {last}", f"{last.upper()}, {first}"))
                domain = rng.choice(("@example.com", "@Example.ORG", "@example.net ", ""))
                phone = f"({rng.randint(200, 999)}) 555-{rng.randrange(10_000):04}"
                email = f"{first}.{last}{number}{domain}"
                writer.writerow([number, name, email, phone, rng.choice(COUNTRIES)])


def payments(folder: Path, scale: float) -> None:
    """Write CSV files of payments that refer to the input `customers`."""
    rng = random.Random(3)
    statuses = ("settled",) * 8 + ("refunded", "failed")
    for path, numbers in _parts(folder, "csv", 60_000 * scale):
        with path.open("w") as file:
            file.write("payment_id,customer_id,method,status,cents\n")
            for number in numbers:
                customer = rng.randrange(max(1, int(CUSTOMERS * scale)))
                method = rng.choice(("card", "transfer", "wallet", "invoice"))
                cents = int(rng.lognormvariate(8, 1))
                file.write(f"{number},{customer},{method},{rng.choice(statuses)},{cents}\n")


def orders(folder: Path, scale: float) -> None:
    """Write JSON lines of orders, each with a nested list of items."""
    rng = random.Random(4)
    for path, numbers in _parts(folder, "jsonl", 30_000 * scale):
        with path.open("w") as file:
            for number in numbers:
                items = [
                    {
                        "sku": f"SKU-{rng.randrange(9000):04}",
                        "quantity": rng.randint(1, 5),
                        "cents": rng.randint(99, 20_000),
                    }
                    for _ in range(rng.randint(1, 5))
                ]
                order = {
                    "id": number,
                    "customer": {"id": rng.randrange(50_000), "country": rng.choice(COUNTRIES)},
                    "cancelled": rng.random() < 0.05,
                    "discount_percent": rng.choice((0, 0, 0, 10, 25)),
                    "items": items,
                }
                file.write(json.dumps(order) + "\n")


def clicks(folder: Path, scale: float) -> None:
    """Write JSON lines of page views in no particular order."""
    rng = random.Random(5)
    for path, numbers in _parts(folder, "jsonl", 80_000 * scale):
        with path.open("w") as file:
            for _ in numbers:
                click = {
                    "user": f"u{rng.randrange(max(1, int(3200 * scale)))}",
                    "time": START_TIME + rng.randrange(30_000),
                    "page": f"/{rng.choice(SECTIONS)}/{rng.randrange(500)}",
                    "device": rng.choice(("phone", "desktop", "tablet")),
                }
                file.write(json.dumps(click) + "\n")


def trips(folder: Path, scale: float) -> None:
    """Write Parquet files of taxi trips."""
    import numpy as np
    import pyarrow as pa
    import pyarrow.parquet as pq

    rng = np.random.default_rng(6)
    for path, numbers in _parts(folder, "parquet", 1_200_000 * scale):
        size = len(numbers)
        meters = rng.exponential(4000, size).astype("int64")
        columns = {
            "trip_id": np.arange(numbers.start, numbers.stop),
            "zone": rng.integers(1, 260, size),
            "hour": rng.integers(0, 24, size),
            "passengers": rng.integers(0, 6, size),
            "meters": meters,
            "fare_cents": 300 + meters // 5,
            "tip_cents": rng.integers(0, 500, size),
        }
        pq.write_table(pa.table(columns), path, row_group_size=250_000)


def articles(folder: Path, scale: float) -> None:
    """Write many small text files whose words follow Zipf's law."""
    rng = random.Random(7)
    letters = "abcdefghijklmnopqrstuvwxyz"
    words = ["".join(rng.choices(letters, k=rng.randint(2, 9))) for _ in range(20_000)]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(words) + 1)))
    folder.mkdir(parents=True, exist_ok=True)
    for number in range(max(1, int(1200 * scale))):
        lines = (
            " ".join(rng.choices(words, cum_weights=weights, k=12)).capitalize() + ".\n"
            for _ in range(rng.randint(5, 35))
        )
        (folder / f"article-{number:06}.txt").write_text("".join(lines))


def deliveries(folder: Path, scale: float) -> None:
    """Write CSV files of delivery locations, in meters, scattered around six towns."""
    rng = random.Random(8)
    towns = [(rng.randrange(100_000), rng.randrange(100_000)) for _ in range(6)]
    for path, numbers in _parts(folder, "csv", 50_000 * scale):
        with path.open("w") as file:
            file.write("delivery_id,east,north\n")
            for number in numbers:
                east, north = rng.choice(towns)
                file.write(f"{number},{rng.gauss(east, 8000):.0f},{rng.gauss(north, 8000):.0f}\n")


INPUTS: dict[str, Callable[[Path, float], None]] = {
    "access_logs": access_logs,
    "articles": articles,
    "clicks": clicks,
    "customers": customers,
    "deliveries": deliveries,
    "orders": orders,
    "payments": payments,
    "trips": trips,
}
