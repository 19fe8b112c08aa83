"""The per-row Python functions that the programs of the `everyday` benchmark share."""

import hashlib
import re
from dataclasses import dataclass
from datetime import date, datetime

ROUNDS = 10
DAMPING = 0.85
LOG_LINE = re.compile(r'(\S+) - \[(\S+)\] "\w+ (\S+) \S+" (\d+) (\d+)')


def priced(trip: dict) -> dict:
    return {**trip, "total": trip["fare"] + trip["tip"]}


def digest(document: dict) -> bytes:
    return hashlib.sha1(document["text"].encode()).digest()


def is_served(request: dict) -> bool:
    return request["status"] == 200


def cleaned(request: dict) -> dict:
    return {
        "id": request["id"],
        "user": request["user"].lower(),
        "path": request["path"].partition("?")[0],
        "bytes": request["bytes"],
    }


def damped(received: float) -> float:
    return 1 - DAMPING + DAMPING * received


def rank_line(page: int, rank: float) -> str:
    return f"{page}\t{rank:.5f}"


def day_and_path(line: str) -> tuple[date, str]:
    _, time, path, _, _ = LOG_LINE.match(line).groups()
    return datetime.fromisoformat(time).date(), path


def day_line(pair: tuple[tuple[date, str], int]) -> str:
    return f"{pair[0][0]} {pair[0][1]} {pair[1]}"


def parsed(line: str) -> dict:
    _, _, path, status, size = LOG_LINE.match(line).groups()
    return {"path": path, "status": int(status), "size": int(size)}


def summary_line(row: dict) -> str:
    return "{path} {n} {sent} {most}".format(**row)


def order_line(row: dict) -> str:
    return f"{row['id']} {row['name']} {row['address']['town']} {len(row['lines'])}"


def by_customer(order: dict) -> tuple[int, dict]:
    return order["customer"], order


def later(order: dict, other: dict) -> dict:
    return order if order["id"] > other["id"] else other


def latest_line(pair: tuple[int, dict]) -> str:
    return f"{pair[0]} {pair[1]['id']}"


def normalized(reading: dict) -> dict:
    return {**reading, "sensor": reading["sensor"].upper()}


def reading_line(reading: dict) -> str:
    return f"{reading['sensor']} {reading['site']} {reading['level']}"


@dataclass
class Sale:
    sku: int
    cents: int
    shop: str


def sales_of(order: dict) -> list[Sale]:
    return [Sale(line["sku"], line["cents"], order["shop"]) for line in order["lines"]]


def is_large(sale: Sale) -> bool:
    return sale.cents > 1000


def by_sku(sale: Sale) -> tuple[int, tuple[int, int]]:
    return sale.sku, (sale.cents, 1)


def added(totals: tuple[int, int], others: tuple[int, int]) -> tuple[int, int]:
    return totals[0] + others[0], totals[1] + others[1]


def mean_line(pair: tuple[int, tuple[int, int]]) -> str:
    return f"{pair[0]} {pair[1][0] / pair[1][1]}"


def time_of(event: dict) -> datetime:
    return datetime.fromisoformat(event["time"])


def event_line(event: dict) -> str:
    return f"{event['time']} {event['user']} {event['page']}"


def postings(article: dict) -> list[tuple[str, int]]:
    return [(word, article["id"]) for word in set(re.findall(r"\w+", article["text"].lower()))]


def index_line(pair: tuple[str, list[int]]) -> str:
    return f"{pair[0]} {sorted(pair[1])}"
