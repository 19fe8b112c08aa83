"""The command `dynamo`: runs a store node, and reads and writes keys and files."""

import contextlib
import logging
import os
import re
import shlex
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click

from dynamo import release
from dynamo.cli.common_options import CONTEXT_SETTINGS, hide_s3_option, json_option, local_files
from dynamo.cli.errors import CommandGroup
from dynamo.cli.options import (
    become_server,
    config_file_option,
    config_option,
    open_store,
    ready_option,
    say_ready,
)
from dynamo.cli.store.dashed_values import DashedValues, value_of
from dynamo.cli.store.request_options import refuse_for_files, request_options
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import BatchFailed, CorruptData, DynamoError, RequestError
from dynamo.store import Reading, Store
from dynamo.system import atomic, lookup, shutdown

MAX_LISTED = 100
"""At most this many files that could not be stored are listed."""


@click.group(cls=CommandGroup, context_settings=CONTEXT_SETTINGS)
@click.version_option(release.VERSION)
def main() -> None:
    """Use and manage a replicated key-value store.

    A key that begins with / is a file of any size; any other key is a plain key, and holds a value
    of up to 8 MiB. Every command reads the addresses of the nodes from cluster.ini. Start all nodes
    with `mapreduce up`, or a single node with `dynamo serve`.

    \b
    Try, in a checkout:
      mapreduce up
      dynamo put colour green
      dynamo get colour
      dynamo put -r docs/ /docs
      dynamo ls -l /docs

    The exit code is 0 on success, 1 if the cluster failed or you pressed Ctrl-C, 2 for an error in
    the command or its input, and 128 + N if another signal N ended the command. `compare-and-set`
    also uses the codes 3 and 4.
    """


@click.command(short_help="Run a store node.")
@click.argument("node")
@config_file_option
@ready_option
def serve(node: str, config: ClusterConfig, ready_fd: int | None) -> None:
    """Run the store node NODE of cluster.ini until it is stopped (Ctrl-C or SIGTERM).

    \b
    Example:
      dynamo serve n1
    """
    address = config.node(node).address
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    from dynamo.net.server import node_server as server

    become_server(config)
    server.serve(config, node, say_ready(f"node {node} answers on {address}", ready_fd))


@click.command(cls=DashedValues, short_help="Store a value, files or folders.")
@click.argument("arguments", nargs=-1, required=True, metavar="KEY VALUE | PATH... /NAME",
                shell_complete=local_files)  # fmt: skip
@click.option("-r", "--recursive", is_flag=True, help="Store folders and all files in them.")
@request_options("ttl_s", "ephemeral", "if_absent", "n", "w", "timeout_s")
@config_option
def put(
    arguments: tuple[str, ...], recursive: bool, config: ClusterConfig, request: dict[str, Any]
) -> None:
    """Store VALUE under KEY, or local files under /NAME.

    VALUE is a string, - for standard input, or @FILE for a file's contents. If the last argument
    begins with /, the others are local files (or - for standard input), and with -r also folders.
    One file is stored as /NAME, or as /NAME/FILE if you write /NAME/; several are stored under
    /NAME with their own names.

    \b
    Examples:
      dynamo put colour green
      dynamo put logo @logo.png
      dynamo put session:7 ann --ttl 1h
      dynamo put temperature -5
      dynamo put thumbnail:7 @small.png --if-absent --timeout 2s
      dynamo put emma.txt /books/emma.txt
      dynamo put -r books/ /books
      gunzip -c log.gz | dynamo put - /logs/today
    """
    *sources, last = arguments
    if not sources:
        raise click.UsageError("give a KEY and a VALUE, or a PATH and its /NAME in the store")
    if len(sources) == 1 and not recursive and _is_value(sources[0], last):
        _put_value(config, sources[0], last, request)
    elif last.startswith("/"):
        refuse_for_files(request)
        _put_files(config, sources, last, recursive)
    elif not recursive and not all(map(os.path.lexists, sources)):
        command = shlex.join(["dynamo", "put", sources[0], " ".join(arguments[1:])])
        raise click.UsageError(
            f"a VALUE with spaces needs quotes, as in `{command}`. {last!r} can't name files in "
            "the store: it must begin with /"
        )
    else:
        raise click.UsageError(f"{last!r} can't name files in the store: it must begin with /")


@click.command(cls=DashedValues, short_help="Print a value, or download a file or folder.")
@click.argument("key")
@click.option(
    "-o",
    "--output",
    type=click.Path(path_type=Path),
    help="Local file to write; with -r, a folder.",
)
@click.option(
    "-r", "--recursive", is_flag=True, help="Download a folder into the one given with -o."
)
@hide_s3_option
@click.option("--all", "all_siblings", is_flag=True, help="Print all siblings, one per line.")
@click.option(
    "--raw",
    is_flag=True,
    help="If KEY begins with /, print the key's own value (a file's manifest), not the file.",
)
@request_options("resolver", "n", "r", "timeout_s")
@config_option
def get(
    key: str,
    output: Path | None,
    recursive: bool,
    hide_s3: bool,
    all_siblings: bool,
    raw: bool,
    config: ClusterConfig,
    request: dict[str, Any],
) -> None:
    """Print the value of KEY, or download the file or folder KEY if it begins with /.

    After concurrent writes, a key can have several values, called siblings. The command prints the
    newest sibling with a warning. --resolve chooses a value without a warning: FUNCTION receives
    the siblings as bytes, newest first, and returns the value to print. The siblings stay in the
    store until a new put replaces them.

    \b
    Examples:
      dynamo get colour
      dynamo get cart --resolve last-write
      dynamo get cart --resolve carts.py:union
      dynamo get cart --all
      dynamo get /books/emma.txt -o emma.txt
      dynamo get /books -r -o books/
    """
    if all_siblings and "resolver" in request:
        raise click.UsageError("give --all or --resolve, not both")
    if recursive and (output is None or not key.startswith("/")):
        raise click.UsageError(
            "-r needs a folder that begins with /, and a local folder for -o, as in: "
            "dynamo get /books -r -o books/"
        )
    if key.startswith("/") and not raw:
        refuse_for_files(request)
    with open_store(config) as store:
        if recursive and output:
            _get_folder(store, key, output, hide_s3)
        elif key.startswith("/") and not raw:
            _get_file(store, key, output)
        else:
            _get_value(store, key, output, all_siblings, request)


@click.command(cls=DashedValues, short_help="Delete a key, a file or a folder.")
@click.argument("key")
@click.option("-r", "--recursive", is_flag=True, help="Delete a folder and all files in it.")
@click.option(
    "--purge", is_flag=True, help="Free a file's space now, and keep no version of it for undelete."
)
@click.option("-y", "--yes", is_flag=True, help="Don't ask before deleting a folder.")
@request_options("n", "w", "timeout_s")
@config_option
def delete(
    key: str,
    recursive: bool,
    purge: bool,
    yes: bool,
    config: ClusterConfig,
    request: dict[str, Any],
) -> None:
    """Delete KEY, or the file KEY if it begins with /.

    Deleting a missing file is an error; deleting a missing plain key is not. `dynamo undelete` can
    restore a file until `keep_deleted_s` (in cluster.ini) has passed or space runs out. With -r,
    the command asks for confirmation on a terminal, and the nodes log the deletion.

    \b
    Examples:
      dynamo delete colour
      dynamo delete -r /out/wc
      dynamo delete --purge /huge.bin
    """
    if recursive and not key.startswith("/"):
        raise click.UsageError(
            "-r needs a folder that begins with /, as in: dynamo delete -r /out/wc"
        )
    if key.startswith("/"):
        refuse_for_files(request)
        from dynamo.cli.store.deletion import delete_files

        delete_files(config, key, recursive=recursive, purge=purge, ask=not yes)
    elif purge:
        raise click.UsageError(
            "--purge is for files, whose paths begin with /. Other keys are always deleted "
            "permanently, so leave out --purge"
        )
    else:
        with open_store(config) as store:
            store.delete(key, **request)


@click.command(cls=DashedValues, short_help="Show which nodes store a key or file.")
@click.argument("key")
@request_options("n", "timeout_s")
@json_option
@config_option
def locate(key: str, as_json: bool, config: ClusterConfig, request: dict[str, Any]) -> None:
    """Show which nodes store KEY, starting with the owner of its partition.

    For a file, the first row shows where its manifest (its metadata) is stored. Each row that
    begins with `bytes` shows where that range of its contents is stored.

    \b
    Examples:
      dynamo locate colour
      dynamo locate /books/emma.txt
    """
    with open_store(config) as store:
        places = list(_places(store, key, request))
    rows = [(place["what"], " ".join(place["nodes"])) for place in places]
    show.answer(as_json, places, [show.Table(("what", "nodes"), rows) if rows[1:] else rows[0][1]])


main.add_section(
    "Keys and files",
    put,
    get,
    ("ls", "store.listing:ls", "List keys and files."),
    delete,
    ("get-current", "store.compare_and_set:get_current", "Print the version and value of a key."),
    ("compare-and-set", "store.compare_and_set:compare_and_set", "Write a key if it is unchanged."),
)
main.add_section(
    "Manage files",
    ("mv", "store.file_commands:mv", "Move or rename files and folders."),
    ("cp", "store.file_commands:cp", "Copy files and folders within the store."),
    ("du", "store.file_commands:du", "Show the sizes of files and folders."),
    ("undelete", "store.deletion:undelete", "Restore deleted or replaced files."),
    ("folder", "store.folder_rules:folder", "Show or set the owners and quotas of folders."),
    ("check", "store.check:check", "Report damaged files and unused chunks."),
)
main.add_section(
    "Inspect nodes and replicas",
    ("status", "store.stats:status", "Show the state of the nodes, with warnings."),
    locate,
    ("explain", "store.ring:explain", "Show the replicas of a key, and why they differ."),
    ("ring", "store.ring:ring", "Show which member owns which partition."),
    ("stats", "store.stats:stats", "Show request rates, latencies, commits and queues."),
)
main.add_section(
    "Change the members",
    ("join", "store.membership:join", "Plan to add a node."),
    ("leave", "store.membership:leave", "Plan for a running member to leave the cluster."),
    ("replace", "store.membership:replace", "Plan to replace a member with another node."),
    ("remove", "store.membership:remove", "Plan to remove a member that is permanently lost."),
    ("plan", "store.membership:plan", "Show the planned changes and which data they move."),
    ("commit", "store.membership:commit", "Start the planned changes."),
    ("transfers", "store.membership:transfers", "Show the progress of a membership change."),
)
main.add_section(
    "Back up and recover",
    ("backup", "store.backup:backup", "Back up keys, files and jobs to a folder or a URL."),
    ("restore", "store.restore:restore", "Restore a backup into the cluster."),
    ("give-up", "store.give_up:give_up", "Accept that corrupt or missing data is lost."),
    ("convert", "store.convert:convert", "Convert a node's data to another storage engine."),
    ("detach", "store.detach:detach", "Turn copied data folders into a separate cluster."),
)
main.add_section(
    "Single servers",
    serve,
    ("s3", "store.s3:s3", "Serve the files to S3 clients."),
)


# put ---------------------------------------------------------------------------------------------


def _is_value(first: str, last: str) -> bool:
    """Return whether two arguments of `put` are a key and a value, rather than an upload.

    A lone / is a value, unless it follows - or the name of a local file.
    """
    if last == "/":
        return first != "-" and not os.path.lexists(first)
    return not last.startswith("/")


def _put_value(config: ClusterConfig, key: str, text: str, request: dict[str, Any]) -> None:
    if key.startswith("/"):
        raise RequestError(
            f"{key!r} begins with /, so it names a file: dynamo put PATH {key}, or for standard "
            f"input dynamo put - {key}"
        )
    is_literal = text != "-" and not text.startswith("@")
    if is_literal and _looks_like_upload(key, text):
        raise _slashless_upload(key, text)
    if is_literal and os.path.isfile(text):  # noqa: PTH113 - Path.is_file raises for a long value
        command = shlex.join(["dynamo", "put", key, f"@{text}"])
        raise RequestError(
            f"nothing was stored: {text!r} is a file here. To store its contents: `{command}`. "
            f"To store its name: `{_piped_put(key, text)}`"
        )
    value = value_of(text)
    with open_store(config) as store:
        store.put(key, value, **request)


def _looks_like_upload(key: str, value: str) -> bool:
    """Return whether `key` names a local file or folder, and `value` could name its copy."""
    if not os.path.lexists(key) or re.search(r'://|[\n"<{]', value):  # a URL, JSON or HTML
        return False
    suffix = Path(key).suffix
    has_same_suffix = bool(suffix) and value.endswith(suffix)
    return "/" in value or value in (Path(key).name, ".") or has_same_suffix


def _slashless_upload(local_path: str, value: str) -> RequestError:
    flags = ["-r"] if lookup.is_dir(Path(local_path)) else []
    target = "/" + (Path(local_path).name if value == "." else value.removeprefix("./"))
    upload = shlex.join(["dynamo", "put", *flags, local_path, target])
    return RequestError(
        f"nothing was stored: {local_path!r} exists here, but {value!r} can't name files in the "
        f"store. To upload, begin the target with /: `{upload}`. To store that string under the "
        f"key {local_path!r}: `{_piped_put(local_path, value)}`"
    )


def _piped_put(key: str, value: str) -> str:
    return f"printf %s {shlex.quote(value)} | {shlex.join(['dynamo', 'put', key, '-'])}"


def _put_files(config: ClusterConfig, sources: list[str], target: str, recursive: bool) -> None:
    from dynamo import files
    from dynamo.cli.store import file_transfer
    from dynamo.files import mixing
    from mapreduce.runners.cluster import transfers

    if sources == ["-"]:
        with open_store(config) as store:
            files.read_target(store, target)  # refuse before the input is used up
            with files.Writer(store, keep_small=True, resume=transfers.outlasting) as writer:
                shutil.copyfileobj(sys.stdin.buffer, writer, files.CHUNK_BYTES)
            with shutdown.held_back():
                writer.publish(target)
        return
    if len(sources) == 1 and not recursive and not lookup.exists(Path(sources[0])):
        raise RequestError(
            f"no such file or folder: {sources[0]}; to store a string that begins with / as a "
            f"value, pipe it: echo {target} | dynamo put {sources[0]} -"
        )
    uploads = file_transfer.plan_uploads(sources, target, recursive=recursive)
    with open_store(config) as store:
        if recursive or len(uploads) > 1:
            mixing.check_in_store(store, (upload.path for upload in uploads))
        try:
            transfers.upload(store, uploads)
        except BatchFailed as error:
            for path in list(error.failed)[:MAX_LISTED]:
                click.echo(f"not stored: {path}", err=True)
            raise
    total = sum(upload.size_bytes for upload in uploads)
    click.echo(f"stored {show.number_of(len(uploads), 'file')}, {show.size(total)}", err=True)


# get ---------------------------------------------------------------------------------------------


def _get_value(
    store: Store, key: str, output: Path | None, all_siblings: bool, request: dict[str, Any]
) -> None:
    reading = store.get(key, **request)
    if reading.value is None:
        raise RequestError(f"nothing is stored under {key!r}; {_advice_for_missing(store, key)}")
    if all_siblings:
        data = b"".join(value + b"\n" for value in reading.values)
    else:
        _warn_of_siblings(key, reading)
        data = reading.value
    if output:
        with atomic.overwrite(output) as file:
            file.write(data)
        return
    sys.stdout.buffer.write(data)
    if sys.stdout.isatty() and not data.endswith(b"\n"):
        sys.stdout.buffer.write(b"\n")
    sys.stdout.buffer.flush()


def _advice_for_missing(store: Store, key: str) -> str:
    path = "/" + key.removeprefix("./")
    with contextlib.suppress(DynamoError):  # for example, the path is too long for a key
        if store.get(path).values:
            return f"the paths of files begin with /: `{shlex.join(['dynamo', 'get', path])}`"
    return "`dynamo ls ''` lists all keys"


def _warn_of_siblings(key: str, reading: Reading) -> None:
    if len(reading.values) > 1:
        click.echo(
            f"warning: {key!r} has {len(reading.values)} siblings from concurrent writes; this is "
            "the newest. --all prints all, --resolve chooses one, a new put replaces them",
            err=True,
        )


def _get_file(store: Store, path: str, output: Path | None) -> None:
    from dynamo import files
    from dynamo.cli.store import file_transfer
    from dynamo.files import paths
    from dynamo.files.downloads import Download

    folder = path.rstrip("/")
    try:
        manifest = files.stat(store, path)
    except RequestError:  # there is no such file, or the path ends with /
        if not any(store.list(f"{folder}/", limit=1)):
            raise
        target = str(output or Path(folder).name or ".")
        command = shlex.join(["dynamo", "get", "-r", path, "-o", target])
        raise RequestError(f"{path} is a folder; download it with `{command}`") from None
    if output is None:
        file_transfer.copy_to(store, manifest, sys.stdout.buffer)
        sys.stdout.buffer.flush()
        return
    if lookup.is_dir(output):
        paths.check_downloadable([path])
        output /= path.rpartition("/")[2]
    file_transfer.download(store, [Download(path, manifest, output)])


def _get_folder(store: Store, folder: str, target: Path, hide_s3: bool) -> None:
    from dynamo.cli.store import file_transfer
    from dynamo.files import mixing
    from dynamo.files.catalog.parts import is_of_gateway

    downloads = file_transfer.plan_downloads(store, folder, target)
    downloads = [file for file in downloads if not (hide_s3 and is_of_gateway(file.path))]
    mixing.check_local(file.target for file in downloads)
    file_transfer.download(store, downloads)
    click.echo(f"downloaded {show.number_of(len(downloads), 'file')} into {target}", err=True)


# locate ------------------------------------------------------------------------------------------


def _places(store: Store, key: str, request: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the nodes that store a key and, for a file, the nodes of each byte range."""
    from dynamo import files
    from dynamo.errors import FileMissing

    yield {"what": key, "nodes": list(store.locate(key, **request))}
    if not key.startswith("/"):
        return
    try:
        file = files.stat(store, key)
    except (FileMissing, CorruptData):
        return  # a path without a file still has a place on the ring
    for extent, _ in files.extents_between(store, file, 0, file.size_bytes):
        end = extent.offset + extent.size_bytes
        nodes = list(store.locate(extent.chunk_key(0)))
        yield {"what": f"bytes {extent.offset:,} to {end:,}", "nodes": nodes}


if __name__ == "__main__":
    main(prog_name="dynamo")
