"""Two pipelines of examples/ on the `local` runner, in two processes.

`python -m benchmarks.programs.our_examples visits OUTPUT LOG USERS`
"""

import sys


def visits(output: str, log: str, users: str) -> None:
    from examples.visits import job

    job(users).to_job().run(log, output=output, processes=2)


def near_duplicates(output: str, texts: str) -> None:
    from examples.near_duplicates import groups
    from mapreduce import Dataset

    groups(Dataset.read(texts, format="text"), processes=2).write(output)


if __name__ == "__main__":
    {"visits": visits, "near_duplicates": near_duplicates}[sys.argv[1]](*sys.argv[2:])
