"""Commit helpers for the output format "files", in which the user's code names each file.

Such an output contains a list of its files: see `mapreduce.data.outputs.file_list`.
"""

import functools
from collections.abc import Iterable

from msgspec.structs import replace

from dynamo.store import Store
from mapreduce.data.outputs import Output, file_list
from mapreduce.data.outputs.parts import USER_NAMED, Choice, Part, final_name, is_part
from mapreduce.engine.runs.run import Run

FILE_LIST = USER_NAMED + file_list.FILES
"""The part name of the output's file list. Like a part, a former leader may publish it late."""


def check(store: Store, run: Run, names: Iterable[str]) -> None:
    """Raise an error unless parts with these names can be published.

    This must run before the commit is decided, because retracting a failed commit would
    delete a user's file that has one of the names.
    """
    check_folder(run.open_output(store), [*map(final_name, names), file_list.FILES])


def check_folder(folder: Output, names: list[str]) -> None:
    folder.exists(max(names, key=lambda name: len(name.encode())))  # raises if a name is too long
    staying = set(folder.all_entries()).difference(folder.made())
    file_list.check_room(str(folder), names, staying)
    folder.check_distinct(names, staying)


def prepared(folder: Output, parts: Iterable[Part]) -> list[Part]:
    """Set the folder's file list, and return the parts with their final names."""
    parts = [replace(part, name=final_name(part.name)) for part in parts]
    folder.file_list = file_list.encoded(part.name for part in parts)
    folder.keep_times(parts)
    return parts


def replaced_in(folder: Output) -> Choice:
    """Return a predicate for the file names that `overwrite` replaces, for any output format."""
    has_list = functools.cache(lambda: folder.exists(file_list.FILES))
    return lambda name: is_part(name) or has_list()


def main_files(folder: Output) -> list[str]:
    """Return the file names of a committed output, except the files of rejected items."""
    return sorted(
        name for name in folder.listed_names() or () if not name.startswith(file_list.REJECTED)
    )
