"""Sample projects for the mutation test, which all read `INPUT`.

Each project is a job file (job.py) or a program (main.py), with its modules and data. settings.env
contains environment variables. Editing a line marked with `LATER` must not rerun the first step's
map tasks.
"""

INPUT = "1\n2\n3\n5\n8\n13\n"
LATER = "# later"

_WRITE = """
        result.write("out", reuse=REUSE, runner="inline")
"""
_WRITE_IN_A_PROCESS = """
        result.write("out", reuse=REUSE, processes=1)
"""
"""A program ending that runs tasks in another process, which receives the code by value."""

_PYDANTIC = """
        import pydantic
        from mapreduce import Dataset

        class Tax(pydantic.BaseModel):
            percent: int = 19

        class Item(pydantic.BaseModel):
            model_config = pydantic.ConfigDict(str_to_upper=True)
            net: int
            unit: str = pydantic.Field("kg", validate_default=True)
            tax: "Tax" = Tax()

            @pydantic.field_validator("net")
            @classmethod
            def in_cents(cls, value):
                return value * 100

        result = Dataset.read("in.txt").map(lambda line: Item(net=line).model_dump_json())
"""
_NUMBA = """
        import numba
        from mapreduce import Dataset

        OFFSET = 4

        @numba.njit
        def score(number):
            return number * 3 + OFFSET

        result = Dataset.read("in.txt").map(lambda line: score(int(line)))
"""
_STRUCT = """
        import msgspec
        from mapreduce import Dataset

        class Item(msgspec.Struct, omit_defaults=False, rename={"net": "netSum"}):
            net: int
            tax: int = 19
            tags: list = msgspec.field(default_factory=lambda: ["new"])

        result = Dataset.read("in.txt").map(lambda n: msgspec.json.encode(Item(int(n))).decode())
"""


def _as_job(program: str) -> str:
    return program.replace('result = Dataset.read("in.txt")', "job = Dataset.read()")


PROJECTS = {
    "classes": {
        "job.py": '''
        """The job has a mapper, and the reducer Total."""
        from mapreduce import Job, Mapper, Reducer

        GROUPS = 3
        BONUS = 10  # later

        def group(number, shift=1):
            return (number + shift) % GROUPS

        class Groups(Mapper):
            least: int = 2

            def map(self, key, line):
                if int(line) >= self.least:
                    yield group(int(line)), int(line)

        class Total(Reducer):
            def reduce(self, key, values):
                yield key, sum(values) + BONUS  # later

        job = Job("groups", mapper=Groups, reducer=Total)

        if __name__ == "__main__":
            print(list(job.run("in.txt")))
        ''',
    },
    "pipeline": {
        "job.py": """
        import functools
        from mapreduce import Dataset

        FACTOR = 2

        def scaled(factor, number):
            return factor * number

        def job(least: int = 2):
            numbers = Dataset.read().map(int).filter(lambda number: number >= least)
            pairs = numbers.map(functools.partial(scaled, FACTOR)).map(lambda n: (n % 3, n))
            return pairs.group_by_key().map_values(
                lambda values: max(values) + 1  # later
            )
        """,
    },
    "modules": {
        "job.py": """
        import rules
        from mapreduce import Dataset

        def marked(line):
            from shop.marks import mark
            return mark(rules.price(int(line))), int(line)

        job = Dataset.read().map(marked).group_by_key().map_values(rules.total)
        """,
        "rules.py": """
        BASE = 7
        def price(number):
            return number + BASE
        def total(values):
            return sum(values) * 2  # later
        """,
        "shop/__init__.py": "SIGN = 'eur'",
        "shop/marks.py": """
        from . import SIGN
        def mark(price):
            return f"{price} {SIGN}"
        """,
    },
    "registry": {
        "job.py": """
        from mapreduce import Dataset

        RULES = {}

        def rule(function):
            RULES[function.__name__] = function
            return function

        @rule
        def double(number):
            return number * 2

        class Check: ...

        class Large(Check):
            least = 3

        def passes(number):
            return all(number > check.least for check in Check.__subclasses__())

        job = Dataset.read().map(int).filter(passes).map(lambda n: [f(n) for f in RULES.values()])
        """,
    },
    "settings": {
        "job.py": """
        import decimal
        import numpy
        from mapreduce import Dataset

        def configured(digits):
            numpy.set_printoptions(precision=digits)
            return "of"

        decimal.getcontext().prec = 4
        WORD = configured(3)

        def shown(line):
            return f"{decimal.Decimal(line) / 7} {numpy.array([int(line) / 7])}", 1

        job = Dataset.read().map(shown).group_by_key().map_values(lambda values: WORD)
        """,
    },
    "query": {
        "job.py": """
        import pandas
        from mapreduce import Dataset

        LEAST = 2
        MOST = 7
        QUERY = "amount <= @MOST"

        def large(lines):
            frame = pandas.DataFrame({"amount": [int(line) for line in lines]})
            return frame.query("amount >= @LEAST").query(QUERY)["amount"].tolist()

        pairs = Dataset.read().map_batches(large).map(lambda amount: (amount, amount))
        job = pairs.group_by_key().map_values(lambda values: (LEAST, MOST))
        """,
    },
    "query in a program": {
        "main.py": """
        import pandas
        from mapreduce import Dataset

        LEAST = 2
        QUERY = "amount >= @LEAST"

        def large(lines):
            return pandas.DataFrame({"amount": map(int, lines)}).query(QUERY)["amount"].tolist()

        result = Dataset.read("in.txt").map_batches(large)"""
        + _WRITE,
    },
    "sql": {
        "job.py": """
        import duckdb
        import pyarrow
        from mapreduce import Dataset

        prices_2025 = pyarrow.table({"value": [1, 2], "price": [10, 20]})

        def priced(lines):
            table = "prices_" + str(2025)
            query = f"select price * rate from {table}, 'rates.csv' order by value"
            return [price for price, in duckdb.connect().sql(query).fetchall()]

        job = Dataset.read().map_batches(priced)
        """,
        "rates.csv": "rate\n3\n",
    },
    "struct": {"job.py": _as_job(_STRUCT)},
    "struct in a program": {"main.py": _STRUCT + _WRITE},
    "annotations": {
        "job.py": """
        from __future__ import annotations
        import dataclasses
        import msgspec
        from mapreduce import Dataset

        @dataclasses.dataclass
        class Tax:
            percent: int = 19

        @dataclasses.dataclass
        class Item:
            tax: Tax

        pairs = Dataset.read().map(lambda line: (repr(msgspec.convert({"tax": {}}, Item)), line))
        job = pairs.group_by_key().map_values(lambda lines: Tax.__name__)
        """,
    },
    "curry": {
        "job.py": """
        import toolz
        from mapreduce import Dataset

        @toolz.curry
        def scaled(factor, line):
            return int(line) * factor

        job = Dataset.read().map(toolz.compose(lambda number: number - 1, scaled(10)))
        """,
    },
    "ufunc": {
        "job.py": """
        import numpy
        from mapreduce import Dataset

        WEIGHTS = numpy.array([0.5, 1.5])
        scores = numpy.vectorize(lambda number: float(number * WEIGHTS.sum()))
        job = (
            Dataset.read()
            .map(numpy.frompyfunc(lambda line: int(line) + 4, 1, 1))
            .map_batches(lambda numbers: scores(numbers).tolist())
        )
        """,
    },
    "attrs": {
        "job.py": """
        import enum
        import attrs
        from mapreduce import Dataset

        class Size(enum.Enum):
            SMALL = 1

        @attrs.define(repr=True)
        class Item:
            net: int = attrs.field(converter=lambda text: int(text) * 100)
            tax: int = 19
            size: Size = attrs.Factory(lambda: Size.SMALL)

        pairs = Dataset.read().map(lambda line: (repr(Item(line)), 1))
        job = pairs.group_by_key().map_values(
            lambda ones: sum(ones) + 5  # later
        )
        """,
    },
    "pydantic": {"job.py": _as_job(_PYDANTIC)},
    "pydantic by value": {"main.py": _PYDANTIC + _WRITE_IN_A_PROCESS},
    "files": {
        "job.py": """
        import json
        from pathlib import Path
        from mapreduce import Dataset, per_process

        NAMES = json.loads(Path("names.json").read_text())

        @per_process
        def rate(kind):
            return int(Path(kind + ".txt").read_text())

        def priced(line):
            extra = sum(int(path.read_text()) for path in Path("ex" + str(1)).iterdir())
            return NAMES[int(line) % 2], int(line) * rate("rate") + extra

        job = Dataset.read().map(priced).group_by_key().map_values(sum).sort()
        """,
        "names.json": '["shop 1", "shop 2"]',
        "rate.txt": "2",
        "ex1/post": "5",
    },
    "files in C and variables": {
        "job.py": """
        import os
        from pathlib import Path
        import pyarrow.csv
        from mapreduce import Dataset

        TABLES = Path("tables")

        def priced(line):
            rate = pyarrow.csv.read_csv(str(TABLES / "rates.csv"))["rate"][0].as_py()
            return int(line) * rate + int(os.environ.get("SHOP_FEE", 0))

        job = Dataset.read().map(priced)
        """,
        "tables/rates.csv": "rate\n3\n",
        "settings.env": "SHOP_FEE=4",
    },
    "persist": {
        "main.py": """
        from mapreduce import Dataset

        numbers = Dataset.read("in.txt").map(lambda line: int(line) * 2)
        kept = numbers.distinct(reducers=2).persist(reuse=REUSE, runner="inline")
        result = kept.map(lambda n: (n % 3, n)).group_by_key().map_values(
            lambda values: sum(values) + 1  # later
        )"""
        + _WRITE,
    },
    "numba": {"job.py": _as_job(_NUMBA)},
    "numba in a program": {"main.py": _NUMBA + _WRITE},
    "scikit-learn": {
        "job.py": """
        from sklearn.linear_model import Ridge
        from sklearn.pipeline import make_pipeline
        from sklearn.preprocessing import FunctionTransformer
        from sklearn.tree import DecisionTreeRegressor
        from mapreduce import Dataset

        SIZES, PRICES = [[1], [6]], [10, 30]
        line = make_pipeline(FunctionTransformer(lambda rows: [[x * x] for x, in rows]), Ridge(0.5))
        MODELS = line.fit(SIZES, PRICES), DecisionTreeRegressor(random_state=0).fit(SIZES, PRICES)

        def predicted(text):
            return text, [float(model.predict([[int(text)]])[0]) for model in MODELS]

        job = Dataset.read().map(predicted).group_by_key().map_values(
            lambda values: list(values) * 2  # later
        )
        """,
    },
}
