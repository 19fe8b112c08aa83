"""The commit of an output of the format "files" (`mapreduce.data.outputs.listed`)."""

import functools
from collections.abc import Iterable

from msgspec.structs import replace

from dynamo.store import Store
from mapreduce.data.outputs import Output, listed
from mapreduce.data.outputs.parts import USER_NAMED, Choice, Part, final_name, is_part
from mapreduce.engine.runs.run import Run

FILE_LIST = USER_NAMED + listed.FILES
"""As the name of a part: a former leader may publish the list late, too."""


def check(store: Store, run: Run, names: Iterable[str]) -> None:
    """Raise unless parts with these names can be published. This comes before the commit is
    decided, as a retraction would delete a user's file that has one of the names."""
    check_folder(run.open_output(store), [*map(final_name, names), listed.FILES])


def check_folder(folder: Output, names: list[str]) -> None:
    folder.exists(max(names, key=lambda name: len(name.encode())))  # raises if it is too long
    staying = set(folder.all_entries()).difference(folder.made())
    listed.check_room(str(folder), names, staying)
    folder.check_distinct(names, staying)


def prepared(folder: Output, parts: Iterable[Part]) -> list[Part]:
    """Give the folder its list. Returns the parts with their final names."""
    parts = [replace(part, name=final_name(part.name)) for part in parts]
    folder.file_list = listed.encoded(part.name for part in parts)
    folder.keep_times(parts)
    return parts


def replaced_in(folder: Output) -> Choice:
    """Chooses the files that `overwrite` replaces, in an output of any format."""
    has_list = functools.cache(lambda: folder.exists(listed.FILES))
    return lambda name: is_part(name) or has_list()


def main_files(folder: Output) -> list[str]:
    """The names of the files in a committed output, without those of rejected items."""
    return sorted(one for one in folder.listed_names() or () if not one.startswith(listed.REJECTED))
