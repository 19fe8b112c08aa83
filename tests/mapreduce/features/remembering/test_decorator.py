"""Remembered functions outside of jobs, and with the inline and local runners."""

import asyncio
import errno
import functools
import os
import shutil
import subprocess
import sys
import types
from pathlib import Path

import pytest

from mapreduce import Dataset, Items, Job, context, remembered
from mapreduce.errors import JobError, JobFailed
from mapreduce.features.remembering import folders
from mapreduce.features.remembering.answer_files import encode, name_for
from tests.mapreduce.features.remembering.service import Service
from tests.support.waiting import DEADLINE_S

TEXTS = list("abcdef")
ANSWERS = list("ABCDEF")


def answer_files():
    return sorted(Path().glob("*/*.answers/*/*"))


def test_answer_depends_on_the_place_the_name_and_the_bound_arguments():
    @remembered("answers")
    def ask(text, *more, model="small", **options):
        return os.urandom(8)

    first = ask("a", x=1, y=2)
    assert first == ask(y=2, x=1, model="small", text="a")
    assert len({first, ask("a"), ask("a", "b"), ask("a", model="large")}) == 4

    def ask(text, *more, model="small", **options):
        return "edited"

    assert remembered("answers")(ask)("a", x=1, y=2) == first
    assert remembered("other")(ask)("a", x=1, y=2) == "edited"
    shutil.rmtree("answers")
    assert remembered("answers")(ask)("a", x=1, y=2) == "edited"
    with pytest.raises(TypeError, match=r"ask\(\) missing a required argument"):
        remembered("answers")(ask)()


def test_function_may_modify_its_argument_and_caller_its_result():
    @remembered("answers")
    def ask(messages):
        messages.append(os.urandom(8))
        return messages

    messages = ["a"]
    first = ask(messages)
    assert first == messages and first is not messages
    assert ask(["a"]) == first


def test_none_is_remembered_and_exceptions_are_not():
    @remembered("answers")
    def ask(path):
        path.unlink()

    with pytest.raises(FileNotFoundError):
        ask(Path("a"))
    Path("a").touch()
    assert [ask(Path("a")), ask(Path("a"))] == [None, None]


def test_relative_place_is_resolved_at_decoration():
    service = Service("answers")
    service.ask("a")
    Path("elsewhere").mkdir()
    os.chdir("elsewhere")
    assert (service.ask("a"), service.paid()) == ("A", ["a"])


def test_functions_without_an_identifying_name_are_refused():
    model = "small"

    def closure(text):
        return model

    def generator(text):
        yield text

    async def async_generator(text):
        yield text

    @functools.wraps(len)
    def wrapper(text):
        return closure(text)

    for function, remedy in {
        lambda text: text: "define with `def`",
        functools.partial(len): "define with `def`",
        closure: "pass model as arguments",
        generator: "return a list",
        async_generator: "return a list",
        wrapper: "directly above the `def`",
    }.items():
        with pytest.raises(JobError, match=remedy):
            remembered("answers")(function)
    with pytest.raises(JobError, match="needs a folder"):
        remembered(closure)


def test_functions_of_two_modules_do_not_share_answers(monkeypatch):
    def load(module, file, place):
        monkeypatch.setitem(sys.modules, module, loaded := types.ModuleType(module))
        source = f"@remembered({place!r})\ndef ask(): return {file!r}"
        loaded.remembered = remembered
        exec(compile(source, file, "exec"), vars(loaded))
        return loaded.ask

    assert load("topic", "topic.py", "answers")() == "topic.py"
    assert load("topic_as_script", "topic.py", "answers")() == "topic.py"
    with pytest.raises(JobError, match="topic and mood both have such a function"):
        load("mood", "mood.py", "answers")
    assert load("mood", "mood.py", "moods")() == "mood.py"


@pytest.mark.slow
def test_async_function_receives_the_arguments_that_name_its_answer():
    @remembered("answers")
    async def ask(request):
        return request["prompt"].upper()

    request = {}

    async def label(text):
        request["prompt"] = text
        return await ask(request)

    assert Dataset.from_items(TEXTS, per_task=6).map(label).collect(runner="inline") == ANSWERS


def test_places_that_keep_no_files_are_refused():
    for place in "", "memory://a", "keys:a", "zip://a::file:///b.zip", Path("dynamo:///a"):
        with pytest.raises(JobError, match=r"can't keep answers|looks like a URL"):
            Service(place)


def test_function_is_not_called_if_the_place_is_a_file():
    Path("answers").touch()
    service = Service("answers")
    with pytest.raises(JobError, match="can't be looked up"):
        service.ask("a")
    assert service.paid() == []


def test_answer_is_saved_although_the_call_is_cancelled_meanwhile():
    @remembered("answers")
    async def ask(text):
        asyncio.current_task().cancel()
        return text

    async def main():
        await asyncio.wait([task := asyncio.create_task(ask("a"))])
        return task.cancelled(), len(answer_files())

    assert asyncio.run(main()) == (True, 1)


@pytest.mark.slow
def test_calls_in_flight_are_saved_if_another_call_fails_the_task(tmp_path):
    @remembered("answers")
    async def ask(own, other, is_refused):
        Path(own).touch()
        while not os.access(other, os.F_OK):
            await asyncio.sleep(0)
        if is_refused:
            raise ConnectionError("too many requests")
        for _ in range(100):  # the failure of the other call reaches the task meanwhile
            await asyncio.sleep(0)
        return "paid"

    async def label(call):
        return await ask(*call)

    first, second = str(tmp_path / "first"), str(tmp_path / "second")
    calls = Dataset.from_items([(first, second, True), (second, first, False)], per_task=2)
    with pytest.raises((ConnectionError, JobFailed), match="too many requests"):
        calls.map(label).collect(runner="inline", max_attempts=1)
    assert len(answer_files()) == 1


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("runner", ["inline", pytest.param("local", marks=pytest.mark.slow)])
@pytest.mark.parametrize("function", ["ask", "ask_async"])
def test_dataset_pays_only_for_new_items_and_prints_its_counts(runner, function, capsys):
    service = Service("answers")
    ask = getattr(service, function)
    assert Dataset.from_items(TEXTS[2:]).map(ask).collect(runner=runner) == ANSWERS[2:]
    assert Dataset.from_items(TEXTS).map(ask).collect(runner=runner) == ANSWERS
    assert service.paid() == TEXTS
    assert "remembered: calls made 2, answers found 4" in capsys.readouterr().err


@pytest.mark.slow
def test_mapper_and_reducer_share_answers_and_sampling_is_counted():
    service = Service("answers")
    ask = service.ask
    job = Job(
        "both",
        mapper=lambda text: [(text, ask(text))],
        reducer=lambda text, answers: [(ask(text), *answers)],
        reducers=2,
        total_order=True,
    )
    result = job.run(Items(TEXTS), runner="inline")
    assert list(result) == list(zip(ANSWERS, ANSWERS))
    assert result.counters["remembered_calls_made"] == len(service.paid()) == len(TEXTS)


@pytest.mark.slow
def test_full_disk_neither_rejects_the_item_nor_repeats_the_call(monkeypatch):
    def write(*arguments):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(folders.LocalFolder, "write", write)
    service = Service("answers")
    for ask in service.ask, service.ask_async:
        answers = Dataset.from_items(["a"]).map(ask, retries=2, on_error="reject")
        with pytest.raises(JobError, match=r"can't be saved: .*No space left"):
            answers.collect(runner="inline")
        assert service.paid() == ["a"]


@pytest.mark.slow
def test_storage_error_rejects_no_item_although_the_caller_replaces_it():
    Path("answers").touch()
    ask = Service("answers").ask

    def label(text):
        try:
            return ask(text)
        except Exception as error:
            raise ValueError(f"no label: {error}") from None

    with pytest.raises(ValueError, match="can't be looked up"):
        Dataset.from_items(["a"]).map(label, on_error="reject").collect(runner="inline")


@pytest.mark.slow
def test_damaged_answer_fails_the_job_with_its_path_and_is_not_skipped():
    service = Service("answers")
    service.ask("a")
    [file] = answer_files()
    file.write_bytes(b"")
    answers = Dataset.from_items(["a", "b"], per_task=2).map(service.ask, on_error="reject")
    with pytest.raises(JobFailed, match=f"{file}' is damaged"):
        answers.collect(skip_bad_records=2, max_attempts=2)
    assert service.paid() == ["a"]


@pytest.mark.slow
def test_result_that_is_not_plain_fails_the_job_after_one_call():
    @remembered("answers")
    def ask(text):
        with Path("bill").open("a") as bill:
            bill.write(text)
        return object()

    answers = Dataset.from_items(TEXTS, per_task=6).map(ask, retries=2, on_error="reject")
    with pytest.raises(JobFailed, match="model_dump"):
        answers.collect(skip_bad_records=2)
    assert Path("bill").read_text() == "a"


@pytest.mark.slow
def test_path_in_a_tasks_scratch_folder_is_refused():
    ask = Service("answers").ask
    paths = Dataset.from_items(["a"]).map(lambda name: ask(context().scratch / name))
    with pytest.raises(JobError, match="temporary folder"):
        paths.collect(runner="inline")


PROGRAM = """
import os
import work
from mapreduce import Dataset

work.MODEL = "large"
os.chdir("elsewhere")
answers = Dataset.from_items(["a", "b"], per_task=1).map(work.label)
assert answers.collect(reuse=True) == ["large a", "large b"]
assert work.label("a") == "large a"
counters = answers.write("out", overwrite=True, reuse=True).counters
print(counters.get("remembered_calls_made"), counters.get("remembered_answers_found"))
"""
MODULE = """
from mapreduce import remembered

MODEL = "small"
PLACE = {place!r}

@remembered(PLACE)
def ask(text, model):
    with open({bill!r}, "a") as bill:
        bill.write(text)
    return f"{{model}} {{text}}"

def label(text):
    return ask(text, MODEL)
"""


@pytest.mark.long
@pytest.mark.parametrize("place", ["answers", "../answers"])
def test_own_module_keeps_the_programs_folder_and_reuse_ignores_answers(place, tmp_path):
    Path("project/elsewhere").mkdir(parents=True)
    Path("project/main.py").write_text(PROGRAM)
    Path("project/work.py").write_text(MODULE.format(place=place, bill=str(tmp_path / "bill")))

    def run():
        command = [sys.executable, "main.py"]
        return subprocess.check_output(command, cwd="project", text=True, timeout=DEADLINE_S)

    assert run() == "None 2\n"
    Path("project", place, "ask.answers/00").mkdir(exist_ok=True)
    Path("project", place, "ask.answers/00/new").touch()
    assert run() == "None None\n"  # all tasks were reused
    assert sorted(Path("bill").read_text()) == ["a", "b"]


ASKED = []


def first_option(options, **settings):
    ASKED.append(options)
    return next(iter(options))


def test_order_of_a_dict_is_part_of_a_call_but_that_of_keywords_is_not():
    ask = remembered("answers")(first_option)
    ASKED.clear()
    assert [ask({"Rome": 1, "Oslo": 2}, a=1, b=2), ask({"Oslo": 2, "Rome": 1}, a=1, b=2)] == [
        "Rome",
        "Oslo",
    ]
    assert (ask(b=2, a=1, options={"Rome": 1, "Oslo": 2}), len(ASKED)) == ("Rome", 2)


def test_answer_of_format_1_serves_every_order():
    arguments = {"options": {"Rome": 1, "Oslo": 2}, "settings": {}}
    name = name_for("first_option", arguments, "", version=1)
    path = Path("answers/first_option.answers", name)
    path.parent.mkdir(parents=True)
    path.write_bytes(encode("", name, "paid").replace(b"remembered 2", b"remembered 1"))
    ask = remembered("answers")(first_option)
    assert ask({"Rome": 1, "Oslo": 2}) == ask({"Oslo": 2, "Rome": 1}) == "paid"


def test_share_that_cannot_sync_folders_keeps_answers(monkeypatch):
    def refuse(folder):
        raise OSError(errno.EINVAL, "Invalid argument")

    monkeypatch.setattr(folders.atomic, "sync_folder", refuse)
    assert remembered("answers")(first_option)({"Rome": 1}) == "Rome"
    assert len(answer_files()) == 1
