"""A commit deletes only files that a job has written."""

import pytest

from mapreduce.data import codecs, formats
from mapreduce.data.outputs import is_main, part_name
from mapreduce.errors import JobError
from tests.mapreduce.data.outputs.places import place_of


@pytest.fixture(params=["store", "folder", "memory"])
def output_with(request, tmp_path):
    def make(names):
        output = place_of(request.param, tmp_path).output
        for name in names.split():
            output.mark(name, b"{}")
        return output

    return make


@pytest.mark.parametrize(
    "names",
    [
        "merged.png _SUCCESS",
        "mouse-m-00012.tif part-00000",
        "part-40711.stl",
        "merged.csv .DS_Store",
        "rat-m-00012.csv",
        "merged.csv part-00000.csv _SUCCESS",
        "merged.parquet part-00000.u0123456789abcdef.parquet _SUCCESS",
        "merged.2024.csv _SUCCESS",
        "merged.csv part-00000.u0123456789abcdef.parquet _SUCCESS",
        "merged.csv day=1/part-00000.u0123456789abcdef.csv _SUCCESS",
        "merged.csv merged.jsonl _SUCCESS",
        "day=1/notes.txt _SUCCESS",
    ],
)
def test_overwriting_a_folder_with_a_users_file_is_refused_with_its_name(output_with, names):
    with pytest.raises(JobError, match=names.split()[0]):
        output_with(names).check_free(overwrite=True)


@pytest.mark.parametrize(
    ("names", "staying"),
    [
        ("merged.csv.gz errors-2-r-00001.jsonl _SUCCESS", []),
        ("merged _PUBLISHING", []),
        ("part-00000 errors-m-00000", []),
        ("merged.csv part-00000.u0123456789abcdef.0001.csv _SUCCESS", []),
        ("day=1/part-00000 day=1/.DS_Store day=1/_SUCCESS", ["day=1/.DS_Store", "day=1/_SUCCESS"]),
    ],
)
def test_whole_and_interrupted_outputs_are_replaced(output_with, names, staying):
    output = output_with(names)
    output.check_free(overwrite=True)
    output.replace("run", [], {"job": "new"}, of_any_job=True)
    assert output.names() == ["_SUCCESS", *staying]


def test_users_merged_file_is_kept_when_the_output_is_replaced(output_with):
    output = output_with("merged.parquet part-00000.parquet _SUCCESS")
    output.replace("run", [], {"job": "new"}, of_any_job=True)
    assert output.names() == ["_SUCCESS", "merged.parquet"]


def test_manually_merged_table_can_be_updated(output_with):
    output = output_with("merged.parquet _SUCCESS")
    output.update = "run"
    assert "merged.parquet" in output.check_free(overwrite=True)


def test_overwriting_a_delta_table_is_refused(output_with):
    with pytest.raises(JobError, match="Delta table"):
        output_with("part-00000.parquet _delta_log/0.json").check_free(overwrite=True)


def test_part_files_of_all_formats_and_codecs_are_recognized_as_job_output():
    names = [*formats.OUTPUT_FORMATS, *(f"csv:compress={one}" for one in codecs.SUFFIXES.values())]
    assert all(is_main(part_name(0, formats.writing(name).extension)) for name in names)
