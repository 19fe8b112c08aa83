"""At every stage of a commit, a reader sees either a complete output or an error."""

import io
from itertools import count

import pytest

from dynamo import files
from dynamo.cli.store.file_transfer import plan_downloads
from dynamo.errors import FileMissing
from dynamo.store import MemoryStore
from mapreduce.cluster.records import describe_output
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec, local_files, publishing, url_listing
from mapreduce.errors import InputMissing, JobError
from tests.mapreduce.data.outputs.commits import SUMMARY, is_interrupted_at, written
from tests.mapreduce.data.outputs.places import QUICK_KINDS, StorePlace, place_of

OLD = {"part-00000": b"old\n", "part-00001": b"old\n", "part-00002": b"old\n"}
NEW = {"part-00000": b"newer\n", "part-00001": b"newer\n"}
REFUSAL = "a job is publishing its output in"


@pytest.fixture(autouse=True)
def without_waiting(monkeypatch):
    monkeypatch.setattr(publishing, "WAIT_S", 0.0)
    monkeypatch.setattr(publishing, "POLL_S", 0.0)


def sizes(place, below=""):
    """Return the sizes of the output's files, as a job that reads them would plan them."""
    if isinstance(place, StorePlace):
        kind, path, store = "store", "/out", place.store
    else:
        kind, path, store = "local", place.path, MemoryStore()
    path = path.removesuffix("out") + (below or "out")
    splits = inputs.plan(kind, [InputSpec(path)], store, split_bytes=None)
    return [one.stop for split in splits for one in split.slices]


def whole_or_refused(read):
    try:
        return read()
    except (InputMissing, FileMissing):
        return []
    except JobError as error:
        return "refused" if REFUSAL in str(error) else error


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("is_replacing", [False, True])
@pytest.mark.parametrize("kind", QUICK_KINDS)
def test_commit_interrupted_at_any_write_exposes_no_partial_output(kind, is_replacing, tmp_path):
    place, before, refusals = place_of(kind, tmp_path), [4, 4, 4] if is_replacing else [], 0
    for number in count():
        if is_replacing:
            place.output.commit(written(place, OLD), SUMMARY)
        call = ("replace", "run") if is_replacing else ("commit",)
        was_cut = is_interrupted_at(place, number, True, *call, written(place, NEW), SUMMARY)
        seen = whole_or_refused(lambda: sizes(place))
        assert seen in (before, [6, 6], "refused")
        refusals += seen == "refused"
        if is_replacing:
            for cut in count():
                was_recovery_cut = is_interrupted_at(place, cut, True, "recover", "run")
                assert whole_or_refused(lambda: sizes(place)) in (before, [6, 6], "refused")
                if not was_recovery_cut:
                    break
            assert sizes(place) in (before, [6, 6])
        place.output.retract()
        place.output.abandon()
        assert whole_or_refused(lambda: sizes(place)) == []
        if not was_cut:
            break
    assert refusals >= 2


@pytest.fixture(params=QUICK_KINDS)
def half(request, tmp_path):
    """Return a half-published output: two parts and `_PUBLISHING`, but no `_SUCCESS`."""
    place = place_of(request.param, tmp_path)
    place.output.commit(written(place, {"y=1/part-00000": b"a\n", "part-00000": b"b\n"}), SUMMARY)
    place.output.mark()
    assert sizes(place) == [2, 2]  # `_PUBLISHING` is ignored while `_SUCCESS` exists.
    place.output.remove("_SUCCESS")
    return place


@pytest.mark.parametrize("path", ["out", "out/part-*", "*/part-*", "**", "out/y=1", "out/y=1/*"])
def test_half_published_output_is_refused_through_any_folder_or_glob(half, path):
    with pytest.raises(JobError, match=f"{REFUSAL} '.*/out'.* '.*/out/_backup-"):
        sizes(half, path)


def test_half_published_output_is_readable_by_file_or_without_its_marker(half):
    assert sizes(half, "out/part-00000") == [2]
    with pytest.raises(InputMissing):
        sizes(half, "*.txt")  # This glob matches no file of the output.
    half.output.remove("_PUBLISHING")
    assert sizes(half) == [2, 2]


@pytest.mark.parametrize("half", ["store"], indirect=True)
def test_half_published_output_cannot_be_downloaded_or_described(half, tmp_path):
    for folder in "/out", "/", "/out/y=1":
        with pytest.raises(JobError, match=REFUSAL):
            plan_downloads(half.store, folder, tmp_path)
    with pytest.raises(JobError, match=REFUSAL):
        describe_output(half.store, "/out")
    files.write(half.store, "/out/_SUCCESS", io.BytesIO())
    paths = [one.path for one in plan_downloads(half.store, "/out", tmp_path)]
    assert paths == ["/out/_SUCCESS", "/out/part-00000", "/out/y=1/part-00000"]


@pytest.mark.parametrize("kind", ["store", "folder", "memory"])
def test_output_replaced_just_after_listing_is_listed_again(kind, tmp_path, monkeypatch):
    place = place_of(kind, tmp_path)
    place.output.commit(written(place, NEW), SUMMARY)
    parts = written(place, OLD)
    owner, name = {
        "store": (files, "stat_many"),
        "folder": (local_files, "_input_file"),
        "memory": (url_listing, "parts_among"),
    }[kind]

    def after_exchange(*arguments):
        monkeypatch.undo()
        place.output.replace("run", parts, SUMMARY)
        return getattr(owner, name)(*arguments)

    monkeypatch.setattr(owner, name, after_exchange)
    assert sizes(place) == [4, 4, 4]


def test_a_commit_between_two_batches_of_manifests_mixes_no_versions(monkeypatch):
    place, stat_many = StorePlace(), files.stat_many
    place.output.commit(written(place, dict.fromkeys(NEW, b"old\n")), SUMMARY)

    def around_a_commit(store, paths):
        monkeypatch.setattr(files, "stat_many", stat_many)
        first = stat_many(store, paths[:1])
        place.output.replace("run", written(place, NEW), SUMMARY)
        return first | stat_many(store, paths[1:])

    monkeypatch.setattr(files, "stat_many", around_a_commit)
    assert sizes(place) == [6, 6]


def test_a_reader_waits_for_a_commit(half, monkeypatch):
    monkeypatch.setattr(publishing.time, "sleep", lambda _: half.output.mark("_SUCCESS"))
    assert sizes(half) == [2, 2]
