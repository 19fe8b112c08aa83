"""Generators of seeded random input files for the pipeline examples."""

import random
from pathlib import Path

REQUESTS = 3000
USERS = 60
DOCUMENTS = 200
WORDS_IN_DOCUMENT = 60
VOCABULARY = 50_000
COPIES = 0.2
"""The fraction of documents that copy an earlier document with one word changed."""


def write_log(folder: Path) -> Path:
    """Write a time-ordered log of (user, time, page), with about five requests per visit."""
    chance = random.Random(1)
    requests: list[tuple[int, int]] = []
    while len(requests) < REQUESTS:
        user = chance.randrange(USERS)
        start = 1_700_000_000 + chance.randrange(30 * 86400)
        requests.extend((start + chance.randrange(900), user) for _ in range(chance.randint(1, 9)))
    path = folder / "log.tsv"
    with path.open("w") as file:
        for time, user in sorted(requests):
            file.write(f"user{user:06d}\t{time}\t/page/{chance.randrange(1000)}\n")
    return path


def write_users(folder: Path) -> Path:
    """Write a table with the country of nine in ten users of the log."""
    path = folder / "users.tsv"
    path.write_text("".join(f"user{n:06d}\tcountry{n}\n" for n in range(USERS) if n % 10))
    return path


def write_documents(folder: Path) -> Path:
    """Write a file with a document's name and text on each line.

    Some documents are copies of copies, so grouping them takes several rounds.
    """
    chance = random.Random(1)
    documents: list[list[int]] = []
    path = folder / "documents.tsv"
    with path.open("w") as file:
        for name in chance.sample(range(DOCUMENTS), DOCUMENTS):
            if documents and chance.random() < COPIES:
                words = chance.choice(documents).copy()
                words[chance.randrange(WORDS_IN_DOCUMENT)] = chance.randrange(VOCABULARY)
            else:
                words = chance.choices(range(VOCABULARY), k=WORDS_IN_DOCUMENT)
            documents.append(words)
            file.write(f"{name:07d}\t{' '.join(f'w{word}' for word in words)}\n")
    return path
