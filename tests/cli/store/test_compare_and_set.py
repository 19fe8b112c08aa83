"""The commands `dynamo compare-and-set` and `dynamo get-current`."""

import json
from pathlib import Path

import pytest

from dynamo.errors import OutcomeUnknown
from tests.cli.conftest import done, failed


def test_compare_and_set_acquires_renews_and_releases_a_lock(dynamo, store):
    assert done(dynamo("get-current", "lock")).stdout == "absent\n"
    first = done(dynamo("compare-and-set", "lock", "absent", "ann", "--ttl", "1h")).stdout.strip()
    assert store.multi_get_versions(["lock"])["lock"].versions[0].expires_at
    failed(dynamo("compare-and-set", "lock", "absent", "bo"), 3, "nothing was written")
    assert done(dynamo("get-current", "lock")).stdout == f"{first}\nann"
    second = done(dynamo("compare-and-set", "lock", first, "-5")).stdout.strip()
    failed(dynamo("compare-and-set", "lock", first, "--delete"), 3, first)
    assert done(dynamo("get-current", "lock", "-o", "value")).stdout == f"{second}\n"
    assert Path("value").read_bytes() == b"-5"
    assert done(dynamo("compare-and-set", "lock", second, "--delete")).stdout == "absent\n"
    assert store.get("lock").value is None


def test_the_output_file_keeps_no_stale_value_of_an_absent_key(dynamo):
    Path("settings").write_text("read before the key was deleted")
    assert done(dynamo("get-current", "k", "-o", "settings")).stdout == "absent\n"
    assert Path("settings").read_text() == ""


def test_json_output_includes_the_outcome_the_version_and_binary_values(dynamo):
    def answer(*arguments, **options):
        return json.loads(dynamo(*arguments, "--json", **options).stdout)

    assert answer("get-current", "k") == {"version": None, "value": None, "base64": None}
    written = answer("compare-and-set", "k", "absent", "-", stdin=b"\xff")
    version = written["version"]
    assert written == {"outcome": "written", "version": version}
    assert answer("get-current", "k") == {"version": version, "value": None, "base64": "/w=="}
    assert answer("compare-and-set", "k", "absent", "") == {"outcome": "conflict"}
    assert answer("compare-and-set", "k", version, "")["version"]
    assert answer("get-current", "k")["value"] == ""


def test_an_unknown_outcome_has_its_own_exit_code(dynamo, store):
    def silent(key, *arguments):
        raise OutcomeUnknown("compare-and-set", key, reason="n2 and n3 are down")

    store._swap = silent
    result = dynamo("compare-and-set", "k", "absent", "v", "--json")
    failed(result, 4, "n2 and n3 are down; call `dynamo get-current` to find out")
    assert json.loads(result.stdout) == {"outcome": "unknown"}


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ("k absent", "either a VALUE or --delete"),
        ("k absent v --delete", "either a VALUE or --delete"),
        ("k absent --delete --ttl 1h", "--ttl is for a VALUE"),
        ("k green", "VERSION is"),
        ("k absent @missing", "No such file"),
        ("/file absent v", "names a file"),
    ],
)
def test_invalid_compare_and_set_writes_nothing(dynamo, store, arguments, text):
    failed(dynamo("compare-and-set", *arguments.split()), 2, text)
    assert list(store.list("")) == []
