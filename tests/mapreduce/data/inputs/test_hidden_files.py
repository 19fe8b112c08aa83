"""Hidden data files in folders and archives cause one warning; hidden metadata causes none."""

import shutil

import pytest

from mapreduce import Job


def warnings(*given):
    notes = Job("read", input_format="whole").run(*given, runner="inline").notes
    return [str(note) for note in notes if "hidden" in str(note)]


def folder_with(folder, *names):
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("1")
    return folder


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("container", ["", "zip", "gztar"])
@pytest.mark.parametrize(
    ("visible", "hidden", "warns"),
    [
        ("a.jpg", "may/_DSC1.NEF", True),
        ("a.txt", "_b.TXT", True),
        ("a.csv", "_README.txt _schema.json _SUCCESS ._a.csv _temporary/_a.csv", False),
    ],
)
def test_warning_names_hidden_data_files_but_not_metadata_files(
    container, visible, hidden, warns, tmp_path
):
    folder = folder_with(tmp_path / "in", visible, *hidden.split())
    said = warnings(shutil.make_archive(str(folder), container, folder) if container else folder)
    assert [hidden in text for text in said] == [True] * warns


def test_hidden_files_in_several_nested_archives_give_one_warning(tmp_path):
    folder = folder_with(tmp_path / "in", "a.jpg", "_b.jpg")
    for name in "12":
        shutil.make_archive(str(tmp_path / "all" / name), "zip", folder)
    [said] = warnings(shutil.make_archive(str(tmp_path / "all"), "tar", tmp_path / "all"))
    assert "all.tar/1.zip" in said
