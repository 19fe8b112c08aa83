"""With `modules=`, users' own tests can still apply mocks and catch their exception classes."""

import contextlib
import sys
from unittest import mock

import pytest

from mapreduce import Dataset
from tests.mapreduce.executor.warm.notebook import Notebook

BANK = """
    import dataclasses, enum, threading, types
    FEE = 1
    def charge():
        return "real"
    class Gateway:
        def charge(self):
            return "real"
    client = types.SimpleNamespace(lock=threading.Lock(), session=Gateway())
    WAYS = {"card": charge}

    class Why(enum.Enum):
        EMPTY = 1
    @dataclasses.dataclass
    class Account:
        number: int
    class Declined(OSError):
        def __init__(self, number):
            super().__init__(Account(number))
            self.why, self.lock = Why.EMPTY, threading.Lock()
    def decline(number):
        raise Declined(number)
    def decline_all(number):
        raise ExceptionGroup("all", [Declined(number)]) from Declined(0)
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Yield a function that evaluates an expression inside a task."""

    def run(expression):
        numbers = Dataset.from_items([7]).map(eval(f"lambda n: {expression}", notebook.names))
        return numbers.collect(runner="inline", modules=["bank.py"])[0]

    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as notebook:
        notebook.write(notebook.home / "bank.py", BANK)
        notebook.write(notebook.home / "till.py", "from bank import charge")
        notebook.cell("import bank, till")
        yield run


@pytest.mark.max_cases(quick=1, slow=2)
@pytest.mark.parametrize("autospec", [None, True])
@pytest.mark.parametrize(
    "name", ["bank.charge", "bank.Gateway().charge", "bank.client.session.charge", "till.charge"]
)
def test_inline_task_calls_a_mock_patched_into_its_module(run, name, autospec):
    with mock.patch(name.replace("()", ""), autospec=autospec, return_value="mock") as charge:
        assert run(f"bank.FEE and {name}()") == "mock"
    charge.assert_called_once()


@pytest.mark.slow
def test_modules_are_imported_again_once_the_mock_is_gone(run):
    sys.modules["bank"].FEE = 2
    with mock.patch.dict("bank.WAYS", card=mock.Mock(return_value="mock")):
        assert run("(bank.WAYS['card'](), bank.FEE)") == ("mock", 2)
    assert run("(bank.WAYS['card'](), bank.FEE)") == ("real", 2)


def test_task_exception_uses_the_calling_programs_classes(run):
    bank = sys.modules["bank"]
    with pytest.raises(bank.Declined) as raised:
        run("bank.decline(n)")
    assert raised.value.args == (bank.Account(7),) and raised.value.why is bank.Why.EMPTY
    assert raised.traceback[-1].name == "decline"


@pytest.mark.slow
def test_exception_cause_and_group_members_use_the_calling_programs_classes(run):
    with pytest.raises(ExceptionGroup) as raised:
        run("bank.decline_all(n)")
    inner = raised.value.__cause__, *raised.value.exceptions
    assert set(map(type, inner)) == {sys.modules["bank"].Declined}
