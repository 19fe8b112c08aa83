"""Check on any runner that a user's modules reach the tasks, by value and by import."""

from mapreduce import Dataset

FILES = {
    "shop/__init__.py": """
        import pathlib, tempfile
        from .prices import prices
        tempfile.mkdtemp(dir={runs!r})
        NAMES = pathlib.Path(__file__).with_name("names.txt")
    """,
    "shop/names.txt": "tea",
    "shop/rules.py": """
        import datetime, re
        least, WORD, ZONE, BLOCKED, RATES = 1, re.compile("[a-z]+"), datetime.UTC, set(), {{}}
        class Tariff:
            factor = 1
        def rounded(number):
            return number
        def load_rates():
            global RATES
            RATES = {{"EUR": 2}}
    """,
    "shop/prices.py": """
        import dataclasses
        from . import rules
        @dataclasses.dataclass(frozen=True, order=True)
        class Price:
            word: str
            cents: float
        def prices(text):
            words = [word for word in rules.WORD.findall(text) if word not in rules.BLOCKED]
            long = [word for word in words if len(word) >= rules.least]
            return [Price(word, rules.rounded(len(word) * rules.Tariff.factor)) for word in long]
    """,
    "shop/marks.py": "MARK = 'imported'",
}
PROGRAM = """
    import datetime, re, shop, shop.marks
    from shop import prices, rules
    from shop.rules import load_rates

    class Seen:
        def of(self, price):
            from shop.marks import MARK
            import shop.rules
            load_rates()
            is_one = shop.rules is rules and load_rates.__globals__ is vars(rules)
            zone, name = str(rules.ZONE), shop.NAMES.read_text()
            return price.word, price.cents, zone, MARK, rules.RATES, name, is_one

    rules.least, rules.WORD, rules.ZONE = 2, re.compile(r"\\w+"), datetime.timezone.max
    rules.Tariff.factor, rules.rounded, shop.marks.MARK = 1.5, int, "set"
    rules.BLOCKED.update(f"w{number}" for number in range(200))
"""
TEXTS = ["a bb w7", "x77 bb"]
BY_VALUE = [(*one, "UTC+23:59", "set", {"EUR": 2}, "tea", True) for one in [("bb", 3), ("x77", 4)]]
BY_IMPORT = [
    (word, len(word), "UTC", "imported", {"EUR": 2}, "tea", True) for word in ("a", "bb", "w", "x")
]


def check_both_ways(notebook, capsys, **where):
    runs = notebook.home / "runs"
    runs.mkdir()
    (notebook.home / "shop").mkdir()
    for name, text in FILES.items():
        notebook.write(notebook.home / name, text.format(runs=str(runs)))
    notebook.cell(PROGRAM)
    prices = Dataset.from_items(TEXTS, per_task=1).flat_map(notebook.names["prices"])
    seen = prices.distinct(reducers=1).map(notebook.names["Seen"]().of)

    assert sorted(seen.collect(modules_by_value=True, **where)) == BY_VALUE
    assert "warning" not in capsys.readouterr().err
    assert len(list(runs.iterdir())) == 1, "tasks have run a top level"

    imported = sorted(seen.collect(modules=["shop"], **where))
    if where.get("runner") in ("inline", "local"):  # these tasks receive the program's values
        assert imported == BY_VALUE
        assert "warning" not in capsys.readouterr().err
    else:
        assert imported == BY_IMPORT
        assert "value of shop.marks.MARK, shop.rules.BLOCKED, " in capsys.readouterr().err
    assert len(list(runs.iterdir())) > 1

    # The runs must leave the calling program's modules and classes unchanged.
    notebook.cell("first = Seen().of(prices('bb')[0])")
    assert notebook.names["first"] == BY_VALUE[0]


def check_large_value(notebook, **where):
    """Check that a large global value reaches the tasks separately from the job's pickled code."""
    notebook.cell("TABLE = {n: bytes([n]) * 1_000_000 for n in range(12)}")
    notebook.cell("def size(n): return len(TABLE[n])")
    sizes = Dataset.range(2, per_task=1).map(notebook.names["size"])
    assert sizes.collect(**where) == [1_000_000] * 2
    assert sizes.to_job()._pickled(output="out", as_objects=True)[1] == b""
