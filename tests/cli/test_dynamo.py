"""The `dynamo` command: what it stores, what it prints, and its error messages."""

import json
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo import files
from dynamo.cli.dynamo import main
from dynamo.store import MemoryStore
from mapreduce.cluster.launch.loopback import write_config
from tests.support.waiting import FOREVER_S, wait_until

Dynamo = Callable[..., Result]


def done(result: Result) -> Result:
    assert result.exit_code == 0, result.output
    return result


def assert_usage_error(result: Result, text: str) -> None:
    """Assert exit code 2, `text` on stderr, no traceback, and an empty stdout."""
    assert result.exit_code == 2, result.output
    assert text in result.stderr
    assert "Traceback" not in result.output
    assert result.stdout == ""


def contents(store: MemoryStore, path: str) -> bytes:
    return b"".join(files.read(store, path))


# Storing and reading plain values ----------------------------------------------------------------


def test_a_value_comes_back_as_it_was_put(dynamo: Dynamo) -> None:
    done(dynamo("put", "colour", "grün"))
    assert done(dynamo("get", "colour")).stdout == "grün"


def test_a_value_can_come_from_standard_input(dynamo: Dynamo, store: MemoryStore) -> None:
    done(dynamo("put", "noise", "-", stdin=b"\x00\xff\n"))
    assert store.get("noise").value == b"\x00\xff\n"
    assert done(dynamo("get", "noise")).stdout_bytes == b"\x00\xff\n"


def test_a_value_can_come_from_a_file(dynamo: Dynamo, store: MemoryStore, tmp_path: Path) -> None:
    (tmp_path / "logo").write_bytes(b"\x89PNG")
    done(dynamo("put", "logo", "@logo"))
    assert store.get("logo").value == b"\x89PNG"
    done(dynamo("get", "logo", "-o", "copy"))
    assert (tmp_path / "copy").read_bytes() == b"\x89PNG"


def test_get_of_a_missing_key_is_an_error(dynamo: Dynamo) -> None:
    assert_usage_error(dynamo("get", "colour"), "nothing is stored under 'colour'")


def test_a_deleted_value_is_gone(dynamo: Dynamo) -> None:
    done(dynamo("put", "colour", "green"))
    done(dynamo("delete", "colour"))
    done(dynamo("delete", "colour"))
    assert dynamo("get", "colour").exit_code == 2


@pytest.fixture
def cart(store: MemoryStore) -> MemoryStore:
    """Return a store in which the key "cart" has two siblings, of which "eggs" is newer."""
    store.put("cart", b"milk", context={})
    store.put("cart", b"eggs", context={})
    return store


def test_siblings_are_resolved_by_the_last_write(dynamo: Dynamo, cart: MemoryStore) -> None:
    result = done(dynamo("get", "cart", "--resolve", "last-write"))
    assert (result.stdout, result.stderr) == ("eggs", "")
    assert len(cart.get("cart").values) == 2


def test_siblings_are_resolved_by_a_function_of_the_user(
    dynamo: Dynamo, cart: MemoryStore, tmp_path: Path
) -> None:
    (tmp_path / "carts.py").write_text("def union(values): return b'+'.join(sorted(values))")
    result = done(dynamo("get", "cart", "--resolve", "carts.py:union"))
    assert (result.stdout, result.stderr) == ("eggs+milk", "")
    done(dynamo("put", "colour", "green"))
    assert done(dynamo("get", "colour", "--resolve", "carts.py:union")).stdout == "green"


@pytest.mark.parametrize(
    ("resolver", "text"),
    [
        ("newest", "'newest' is neither last-write nor FILE.py:FUNCTION"),
        ("carts.py:", "neither last-write nor"),
        ("none.py:union", "no such file: none.py"),
        ("carts.py:merge", "carts.py has no function merge"),
        ("broken.py:union", "broken.py can't be run: SyntaxError"),
        ("carts.py:fails", "carts.py:fails failed: ValueError: no carts today"),
        ("carts.py:counts", "carts.py:counts returned int, but must return bytes"),
    ],
)
def test_invalid_or_failing_resolver_is_reported(
    resolver: str, text: str, dynamo: Dynamo, cart: MemoryStore, tmp_path: Path
) -> None:
    (tmp_path / "broken.py").write_text("def union(")
    (tmp_path / "carts.py").write_text(
        "counts = len\ndef fails(values): raise ValueError('no carts today')"
    )
    assert_usage_error(dynamo("get", "cart", "--resolve", resolver), text)


def test_resolve_option_is_refused_for_files_and_with_the_all_option(
    dynamo: Dynamo, cart: MemoryStore
) -> None:
    assert_usage_error(
        dynamo("get", "cart", "--all", "--resolve", "last-write"), "--all or --resolve"
    )
    assert_usage_error(
        dynamo("get", "/cart", "--resolve", "last-write"), "--resolve: for plain keys only"
    )


def test_get_prints_the_newest_sibling_and_warns_of_the_others(
    dynamo: Dynamo, store: MemoryStore
) -> None:
    store.put("cart", b"milk", context={})
    store.put("cart", b"eggs", context={})
    result = done(dynamo("get", "cart"))
    assert result.stdout == "eggs"
    assert "'cart' has 2 siblings" in result.stderr
    assert done(dynamo("get", "cart", "--all")).stdout == "eggs\nmilk\n"


def test_a_value_over_the_limit_is_refused(dynamo: Dynamo, tmp_path: Path) -> None:
    (tmp_path / "big").write_bytes(bytes(9 << 20))
    assert_usage_error(dynamo("put", "big", "@big"), "over the limit")


# Per-request options -----------------------------------------------------------------------------


def test_value_expires_after_its_time_to_live(dynamo: Dynamo, store: MemoryStore) -> None:
    done(dynamo("put", "session", "ann", "--ttl", "100ms", "--ephemeral"))
    done(dynamo("put", "stays", "bob", "--ttl", "1h"))
    wait_until(lambda: list(store.list("")) == ["stays"], "the end of the session")


def test_put_if_absent_does_not_overwrite_a_value(dynamo: Dynamo) -> None:
    done(dynamo("put", "leader", "n1", "--if-absent"))
    assert_usage_error(dynamo("put", "leader", "n2", "--if-absent"), "'leader' was not put")
    assert done(dynamo("get", "leader")).stdout == "n1"


def test_quorum_and_timeout_options_are_passed_to_the_store(
    dynamo: Dynamo, store: MemoryStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[dict[str, object]] = []
    for name in ("put", "get", "delete", "locate"):
        call = getattr(store, name)

        def noting(*arguments, call=call, **options):  # type: ignore[no-untyped-def]
            asked.append({key: value for key, value in options.items() if key != "after"})
            return call(*arguments, **options)

        monkeypatch.setattr(store, name, noting)
    monkeypatch.setattr(store, "_list", lambda _, __, options: asked.append({"r": options.r}) or [])
    done(dynamo("put", "key", "1", "--n", "2", "--w", "1", "--timeout", "2s"))
    done(dynamo("get", "key", "--n", "2", "--r", "1", "--timeout", "500ms"))
    done(dynamo("delete", "key", "--n", "2", "--w", "2"))
    done(dynamo("ls", "key", "--r", "3"))
    done(dynamo("locate", "key", "--n", "1"))
    assert asked == [
        {"n": 2, "w": 1, "timeout_s": 2.0},
        {"n": 2, "r": 1, "timeout_s": 0.5},
        {"n": 2, "w": 2},
        {"r": 3},
        {"n": 1},
    ]


def test_ls_paginates_with_limit_and_after(dynamo: Dynamo, store: MemoryStore) -> None:
    store.multi_put({f"user:{name}": b"" for name in "abcde"})
    page = done(dynamo("ls", "user:", "--limit", "2"))
    assert page.stdout == "user:a\nuser:b\n"
    assert "dynamo ls user: --after user:b --limit 2" in page.stderr
    last = done(dynamo("ls", "user:", "--limit", "3", "--after", "user:b"))
    assert (last.stdout, last.stderr) == ("user:c\nuser:d\nuser:e\n", "")
    page_of_json = json.loads(done(dynamo("ls", "user:", "--limit", "4", "--json")).stdout)
    assert [entry["key"] for entry in page_of_json["entries"]][-1] == page_of_json["after"]
    end = json.loads(done(dynamo("ls", "user:", "--limit", "5", "--json")).stdout)
    assert (len(end["entries"]), end["after"]) == (5, None)


# Uploading and downloading files -----------------------------------------------------------------


@pytest.mark.slow
def test_file_round_trips_through_put_and_get(dynamo: Dynamo, tmp_path: Path) -> None:
    data = b"line\n" * 500_000
    (tmp_path / "a.txt").write_bytes(data)
    assert "stored 1 file, 2.4 MiB" in done(dynamo("put", "a.txt", "/texts/a.txt")).stderr
    assert done(dynamo("get", "/texts/a.txt")).stdout_bytes == data
    done(dynamo("get", "/texts/a.txt", "-o", "b.txt"))
    assert (tmp_path / "b.txt").read_bytes() == data


def test_a_target_that_ends_with_a_slash_is_a_folder(
    dynamo: Dynamo, store: MemoryStore, tmp_path: Path
) -> None:
    (tmp_path / "a.txt").write_text("a")
    done(dynamo("put", "a.txt", "/texts/"))
    assert contents(store, "/texts/a.txt") == b"a"


def test_put_of_several_files_keeps_their_names(
    dynamo: Dynamo, store: MemoryStore, tmp_path: Path
) -> None:
    for name in ("a", "b"):
        (tmp_path / name).write_text(name)
    done(dynamo("put", "a", "b", "/texts"))
    assert list(store.list("/")) == ["/texts/a", "/texts/b"]


def test_files_that_can_not_be_stored_are_named(
    dynamo: Dynamo, store: MemoryStore, tmp_path: Path
) -> None:
    for name in ("a", "b", "c"):
        (tmp_path / name).write_text(name)
    store.put("/texts/b", b"a plain value")
    result = dynamo("put", "a", "b", "c", "/texts")
    assert result.exit_code == 1
    assert "not stored: /texts/b\nError: put: 1 of 3 files failed" in result.stderr
    assert contents(store, "/texts/c") == b"c"


def test_folder_round_trips_through_recursive_put_and_get(
    dynamo: Dynamo, store: MemoryStore, tmp_path: Path
) -> None:
    for number in range(30):
        path = tmp_path / "books" / f"part{number % 3}" / f"{number}.txt"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"book {number}")
    done(dynamo("put", "-r", "books/", "/books"))
    assert contents(store, "/books/part1/4.txt") == b"book 4"
    done(dynamo("get", "/books", "-r", "-o", "back"))
    back = {p.relative_to(tmp_path / "back"): p.read_text() for p in tmp_path.glob("back/*/*")}
    there = {p.relative_to(tmp_path / "books"): p.read_text() for p in tmp_path.glob("books/*/*")}
    assert back == there
    assert "deleted 30 files" in done(dynamo("delete", "-r", "--purge", "/books")).stderr
    assert list(store.list("")) == []


@pytest.mark.parametrize(
    ("source", "target", "upload"),
    [
        ("my data.csv", "2024/my data.csv", "put 'my data.csv' '/2024/my data.csv'"),
        ("my data.csv", "copy.csv", "put 'my data.csv' /copy.csv"),
        ("photos", ".", "put -r photos /photos"),
    ],
)
def test_put_of_a_local_path_to_a_target_without_a_slash_stores_nothing(
    dynamo: Dynamo, store: MemoryStore, source: str, target: str, upload: str
) -> None:
    Path("my data.csv").write_text("a\n")
    Path("photos").mkdir()
    result = dynamo("put", source, target)
    assert result.exit_code == 2 and f"`dynamo {upload}`" in result.stderr
    assert not list(store.list(""))
    assert dynamo("put", source, "-", stdin=target.encode()).exit_code == 0
    assert store.get(source).value == target.encode()


@pytest.mark.parametrize("value", ["https://example.org/a", '{"at": "a/b"}', "public"])
def test_put_stores_a_value_under_a_key_that_is_also_a_local_name(
    dynamo: Dynamo, store: MemoryStore, value: str
) -> None:
    Path("photos").mkdir()
    assert dynamo("put", "photos", value).exit_code == 0
    assert store.get("photos").value == value.encode()


def test_put_stores_a_file_from_standard_input(dynamo: Dynamo, store: MemoryStore) -> None:
    done(dynamo("put", "-", "/log", stdin=b"one\ntwo\n"))
    assert contents(store, "/log") == b"one\ntwo\n"


def test_nothing_is_stored_if_one_path_is_wrong(
    dynamo: Dynamo, store: MemoryStore, tmp_path: Path
) -> None:
    (tmp_path / "a").write_text("a")
    assert_usage_error(dynamo("put", "a", "nowhere", "/texts"), "no such file or folder: nowhere")
    assert list(store.list("")) == []


def test_put_refuses_two_files_with_the_same_target_path(
    dynamo: Dynamo, store: MemoryStore, tmp_path: Path
) -> None:
    for folder in ("x", "y"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "a").write_text(folder)
    assert_usage_error(dynamo("put", "x/a", "y/a", "/texts"), "would both become /texts/a")
    assert list(store.list("")) == []


def test_failed_download_leaves_no_partial_file(
    dynamo: Dynamo, store: MemoryStore, tmp_path: Path
) -> None:
    (tmp_path / "a").write_bytes(bytes(3 << 20))
    done(dynamo("put", "a", "/a"))
    store.delete(files.stat(store, "/a").chunk_keys[-1])
    result = dynamo("get", "/a", "-o", "b")
    assert result.exit_code == 1
    assert "is missing" in result.stderr
    assert sorted(p.name for p in tmp_path.iterdir()) == ["a", "cluster.ini"]


def test_a_plain_value_under_a_path_is_read_with_raw(dynamo: Dynamo, store: MemoryStore) -> None:
    store.put("/plain", b"value")
    result = dynamo("get", "/plain")
    assert result.exit_code == 1
    assert "holds a plain value, not a file" in result.stderr
    assert done(dynamo("get", "--raw", "/plain")).stdout == "value"
    assert "5 B" in done(dynamo("ls", "-l")).stdout


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (("put", "colour"), "give a KEY and a VALUE"),
        (("put", "a", "b", "c"), "'c' can't name files in the store"),
        (("put", "/a", "text"), "'/a' begins with /, so it names a file"),
        (("put", "nowhere", "/a"), "no such file or folder: nowhere"),
        (("put", "key", "@nowhere"), "nowhere: No such file or directory"),
        (("put", ".", "/a"), "dynamo put -r"),
        (("put", "cluster.ini", "/a/../b"), "can't name a file in the store"),
        (("get", "/nowhere"), "no file '/nowhere' in the store"),
        (("get", "/nowhere", "-r", "-o", "x"), "no file '/nowhere' in the store"),
        (("get", "/books", "-r"), "dynamo get /books -r -o books/"),
        (("delete", "/nowhere"), "no file '/nowhere'"),
        (("delete", "-r", "/nowhere"), "no file '/nowhere'"),
        (("delete", "-r", "colour"), "dynamo delete -r /out/wc"),
        (("get", "k" * 1025), "over the limit of 1,024"),
        (("put", "key", "1", "--ttl", "soon"), "'soon' is not a duration; write 500ms"),
        (("put", "key", "1", "--ephemeral"), "needs --ttl"),
        (("put", "cluster.ini", "/a", "--ttl", "1h"), "--ttl: for plain keys only"),
        (("put", "key", "1", "--w", "0"), "--w"),
        (("ls", "--config", "none.ini"), "none.ini: no such file"),
        (("serve", "n7"), "no [node n7] in the file; it has n1"),
    ],
)
def test_invalid_command_prints_its_reason_without_a_traceback(
    dynamo: Dynamo, arguments: list[str], text: str
) -> None:
    assert_usage_error(dynamo(*arguments), text)


# ls, locate, config ------------------------------------------------------------------------------


def test_ls_lists_by_prefix(dynamo: Dynamo, store: MemoryStore, tmp_path: Path) -> None:
    done(dynamo("put", "user:1", "x"))
    done(dynamo("put", "cluster.ini", "/a/config"))
    assert done(dynamo("ls")).stdout == "/a/config\n"
    assert done(dynamo("ls", "user:")).stdout == "user:1\n"
    assert done(dynamo("ls", "nothing")).stdout == ""
    (entry,) = json.loads(done(dynamo("ls", "user:", "--json")).stdout)
    assert entry == {"key": "user:1", "size_bytes": 1, "modified_at": None, "writer": None}
    (entry,) = json.loads(done(dynamo("ls", "/", "--json")).stdout)
    assert entry["size_bytes"] == (tmp_path / "cluster.ini").stat().st_size
    assert "/a/config" in done(dynamo("ls", "-l", "/a")).stdout


def test_locate_prints_the_nodes_that_store_a_key_or_file(dynamo: Dynamo) -> None:
    assert done(dynamo("locate", "any")).stdout == "memory\n"
    done(dynamo("put", "cluster.ini", "/c"))
    places = json.loads(done(dynamo("locate", "/c", "--json")).stdout)
    assert [place["nodes"] for place in places] == [["memory"], ["memory"]]
    assert "bytes 0 to" in done(dynamo("locate", "/c")).stdout


def test_the_config_can_come_from_the_environment(
    dynamo: Dynamo, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "cluster.ini").rename(tmp_path / "other.ini")
    assert_usage_error(dynamo("ls"), "cluster.ini: no such file")
    monkeypatch.setenv("DYNAMO_CONFIG", str(tmp_path / "other.ini"))
    done(dynamo("ls"))


# Help --------------------------------------------------------------------------------------------

COMMANDS = [
    "serve",
    "put",
    "get",
    "delete",
    "get-current",
    "compare-and-set",
    "undelete",
    "ls",
    "mv",
    "cp",
    "du",
    "folder",
    "check",
    "locate",
    "status",
    "stats",
    "ring",
    "explain",
    "give-up",
    *("join", "leave", "replace", "remove", "plan", "commit", "transfers"),
    "convert",
    "backup",
    "restore",
    "s3",
    "detach",
]


@pytest.mark.parametrize("command", COMMANDS)
def test_help_of_every_dynamo_command_has_an_example(dynamo: Dynamo, command: str) -> None:
    text = done(dynamo(command, "--help")).stdout
    assert f"dynamo {command}" in text.split("Example")[1]


@pytest.mark.slow
@pytest.mark.parametrize("command", ["dynamo", "mapreduce"])
def test_help_imports_no_heavy_library(command: str) -> None:
    code = (
        f"import sys, dynamo.cli.{command} as c\n"
        "try: c.main(['--help'])\nexcept SystemExit: pass\n"
        "print({'gevent', 'zerorpc', 'plyvel', 'rich', 'cloudpickle'} & set(sys.modules))"
    )
    output = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert output.stdout.endswith("set()\n")


def test_a_command_says_at_once_that_no_node_listens(tmp_path: Path) -> None:
    config = write_config(tmp_path, settings=f"timeout_s = {FOREVER_S}")
    result = CliRunner().invoke(main, ["get", "key", "--config", str(config.path)])
    assert result.exit_code == 1
    assert re.fullmatch(
        r"Error: no store node listens at .*; start them with `mapreduce up`\n", result.stderr
    )


def test_ls_without_files_says_how_to_list_keys(dynamo: Dynamo) -> None:
    done(dynamo("put", "colour", "green"))
    listed = done(dynamo("ls"))
    assert listed.stdout == ""
    assert "`dynamo ls ''` lists all keys" in listed.stderr
    assert done(dynamo("ls", "")).output == "colour\n"
    done(dynamo("put", "-", "/a", stdin=b"a"))
    assert done(dynamo("ls")).output == "/a\n"


# Commands that error messages suggest ------------------------------------------------------------


def follow_advice(dynamo, result):
    done(dynamo(*shlex.split(re.search("`dynamo (.*?)`", result.stderr)[1])))


@pytest.mark.parametrize(
    ("key", "value", "path"),
    [
        ("books/a b.txt", "in/a.txt", "/in/a.txt"),
        ("books/a b.txt", "in/", "/in/a b.txt"),
        ("books/a b.txt", ".", "/a b.txt"),
        ("books", "books", "/books/a b.txt"),
    ],
)
def test_a_put_of_two_paths_says_how_to_upload(
    dynamo, store, tmp_path, monkeypatch, key, value, path
):
    monkeypatch.chdir(tmp_path)
    assert done(dynamo("put", key, value)).stderr == ""
    Path("books").mkdir()
    Path("books/a b.txt").write_text("to be")
    for intended in "done", "@books/a b.txt":
        assert done(dynamo("put", key, intended)).stderr == ""
    before = store.get(key).value
    result = dynamo("put", key, value)
    assert_usage_error(result, "nothing was stored")
    follow_advice(dynamo, result)
    assert store.get(key).value == before
    assert contents(store, path) == b"to be"


@pytest.mark.parametrize("folder", ["/out/count", "/out/count/"])
def test_a_get_of_a_folder_says_how_to_download(dynamo, tmp_path, monkeypatch, folder):
    monkeypatch.chdir(tmp_path)
    done(dynamo("put", "-", "/out/count/part", stdin=b"be"))
    result = dynamo("get", folder)
    assert_usage_error(result, "is a folder")
    follow_advice(dynamo, result)
    assert Path("count/part").read_text() == "be"
