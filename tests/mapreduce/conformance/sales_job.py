"""A job with list inputs, a broadcast and partition folders, and the check of its output."""

import dataclasses

from mapreduce import Items, Job, Mapper, Step


@dataclasses.dataclass
class Sale:
    number: int
    shop: int


class WithTown(Mapper):
    def map(self, key, sale):
        [town] = self.context.broadcast()[sale.shop]
        yield sale.number, town.ljust(30_000)


def sales_job(names=("Rome", "San Remo"), **options):
    towns = Step(inputs=Items(names))
    sales = Items([Sale(number, number % 2) for number in range(50)], per_task=20)
    joined = Step(inputs=sales, mapper=WithTown, broadcast=[towns])
    rows = Step(
        reducer=lambda number, towns: [(None, {"number": number, "town": next(towns).strip()})],
        reducers="auto",
        total_order=True,
    )
    steps = [towns, joined, rows]
    return Job(
        "sales", steps=steps, output_format="jsonlines:keys=no", partition_by="town", **options
    )


def check_sales(**how):
    result = sales_job().run(**how)
    folders = ["town=Rome", "town=San%20Remo"]
    assert list(result.parts) == [f"{one}/part-0000{n}.jsonl" for one in folders for n in (0, 1)]
    assert [row for _, row in result] == [
        {"number": number, "town": town}
        for first, town in enumerate(["Rome", "San Remo"])
        for number in range(first, 50, 2)
    ]
