"""Decides which results of older code `reuse_despite_changes` may keep.

The option ignores code, side files and libraries. But a code fingerprint also contains data:
environment variables, the process's settings, mentioned files and the paths of `depends_on`. These
must be unchanged.
"""

from collections.abc import Set

from msgspec.structs import replace

from mapreduce.engine.usercode.file_use.files import has_py_suffix
from mapreduce.engine.usercode.fingerprints.prints import (
    DECLARED,
    VARIABLE,
    CodePrint,
    StepPrints,
    checksum,
)
from mapreduce.engine.usercode.settings.table import SETTINGS

_SETTINGS = {setting.name for setting in SETTINGS}


def usable(old: StepPrints, new: StepPrints, written: Set[str]) -> StepPrints:
    """Return `old`, with the stages whose data has changed marked as never reusable.

    The files in `written` are not compared, because the tasks themselves change them.
    """

    def checked(old_code: CodePrint, new_code: CodePrint) -> CodePrint:
        before = old_code.ingredients
        now = new_code.ingredients
        # If only one version mentions a file, then either the code was edited, or the file was
        # added or deleted. It was the file if both versions contain a string that leads to it.
        strings = old_code.mentions.keys() & new_code.mentions.keys()
        of_same_strings = {
            path for key in strings for path in (*old_code.mentions[key], *new_code.mentions[key])
        }
        for label in before.keys() | now.keys():
            if before.get(label) == now.get(label) or label in written:
                continue
            is_in_both = label in before and label in now
            if label.startswith(VARIABLE):
                # If only one version names the variable, then either the code was edited, or
                # the variable was set or unset.
                name = checksum(label.removeprefix(VARIABLE))
                is_data = is_in_both or (name in old.variables) != (name in new.variables)
            elif label in old_code.named or label in new_code.named:
                is_data = (is_in_both or label in of_same_strings) and not has_py_suffix(label)
            else:
                is_data = label in _SETTINGS or label.endswith(DECLARED)
            if is_data:
                return replace(old_code, never=f"{label} changed")
        return old_code

    maps = {mapper: checked(code, new.maps[mapper]) for mapper, code in old.maps.items()}
    return replace(old, maps=maps, reduce=checked(old.reduce, new.reduce))
