"""The per-row Python functions that the programs of the `everyday` benchmark share."""

import hashlib

ROUNDS = 10
DAMPING = 0.85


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
