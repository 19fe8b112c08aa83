"""SFTP and FTP: shared connections, dropped connections, refusals and truncated transfers."""

import random
from concurrent.futures import ThreadPoolExecutor

import paramiko
import pytest

from dynamo.cli.store.backup import open_folder
from dynamo.store import MemoryStore
from mapreduce import Job
from mapreduce.data import remote
from mapreduce.data.outputs import open_output
from mapreduce.errors import JobError
from tests.dynamo.backup import stores
from tests.mapreduce import logins
from tests.mapreduce.logins import FTPHandler

pytestmark = pytest.mark.slow


@pytest.fixture(params=logins.KINDS)
def server(request):
    with logins.server(request.param) as server:
        yield server


def read(url):
    return [line for _, line in Job("read", reducers=0, max_attempts=1).run(url, runner="inline")]


@pytest.mark.max_cases(slow=1)
def test_threads_sharing_a_connection_receive_their_own_replies(server, tmp_path):
    fs, folder = remote.opened(f"{server.address}{tmp_path}")

    def write_and_read(number):
        fs.makedirs(f"{folder}/a/b")
        fs.pipe_file(f"{folder}/a/b/{number}", b"%d" % number * 10_000)
        return fs.cat_file(f"{folder}/a/b/{number}")

    with ThreadPoolExecutor(16) as threads:
        contents = list(threads.map(write_and_read, range(32)))
    assert contents == [b"%d" % number * 10_000 for number in range(32)]


def test_output_is_written_despite_dropped_connections(server, tmp_path):
    content = random.Random(1).randbytes(9 << 20)
    output = open_output("local", f"{server.address}{tmp_path}/out", MemoryStore())
    writer = output.open("part-00000", "reduce.1")
    for block in content, b"end":
        writer.write(block, 1)
        server.drop_connections()
    part = writer.close()
    server.drop_connections()
    output.commit([part], {})
    assert (tmp_path / "out/part-00000").read_bytes() == content + b"end"


def test_a_full_disk_fails_the_write(server):
    fs, path = remote.opened(f"{server.address}/dev/full")
    with pytest.raises(OSError, match=r"refused|failed"):
        fs.pipe_file(path, bytes(200_000))
    assert fs.exists("/dev/full")


@pytest.mark.max_cases(slow=1)
def test_a_backup_is_written_and_restored(server, tmp_path):
    store, folder = MemoryStore(), open_folder(f"{server.address}{tmp_path}/backups")
    stores.fill(store)
    stores.back_up(store, folder)
    stores.restore(folder, restored := MemoryStore())
    assert stores.contents(restored) == stores.contents(store)


def test_a_wrong_login_is_not_taken_for_a_missing_input(server):
    address = server.address.replace("://", "://other")
    with pytest.raises(JobError, match=r"connection to 127\.0\.0\.1 failed: .*Authentication"):
        read(f"{address}/a.txt")


def test_a_file_whose_size_is_reported_as_0_is_read():
    with logins.sftp_server() as server:
        assert read(f"{server.address}/proc/sys/kernel/ostype") == ["Linux"]


def test_an_ftp_folder_that_can_not_be_listed_is_not_skipped(tmp_path):
    class Closed(FTPHandler):
        def process_command(self, command, *arguments, **options):
            if command in ("MLSD", "LIST") and arguments[0].endswith("/closed"):
                self.respond("550 Permission denied.")
            else:
                super().process_command(command, *arguments, **options)

    (tmp_path / "closed").mkdir()
    (tmp_path / "a.txt").write_text("line")
    with logins.ftp_server(Closed) as server, pytest.raises(JobError, match="closed': 550 Perm"):
        read(f"{server.address}{tmp_path}")


def test_an_ftp_listing_in_the_style_of_dos_is_not_taken_for_an_empty_one(tmp_path):
    class Dos(FTPHandler):
        def process_command(self, command, *arguments, **options):
            if command.startswith("MLS"):
                return self.respond("500 Unknown command.")
            if command == "LIST":
                return self.push_dtp_data(b"01-02-24  09:30AM      4 a.txt\r\n", cmd=command)
            return super().process_command(command, *arguments, **options)

    (tmp_path / "a.txt").write_text("line")
    with logins.ftp_server(Dos) as server, pytest.raises(JobError, match="style of MS-DOS"):
        read(f"{server.address}{tmp_path}")


@pytest.mark.parametrize(
    ("sent", "reply", "message"),
    [
        (b"", "226 Transfer done (but failed to open directory).", "failed to open"),
        (b"-rw-r--r-- 1 ann 4 Jan 02 09:30 b.txt\r\n", "226 Done.", "lines such as"),
    ],
)
def test_an_ftp_listing_that_succeeds_without_readable_entries_is_refused(
    sent, reply, message, tmp_path
):
    class Odd(FTPHandler):
        is_odd = False

        def process_command(self, command, *arguments, **options):
            if command.startswith("MLS"):
                return self.respond("500 Unknown command.")
            self.is_odd = command == "LIST" and arguments[0].endswith("/odd")
            if self.is_odd:
                return self.push_dtp_data(sent, cmd=command)
            return super().process_command(command, *arguments, **options)

        def respond(self, line, **options):
            super().respond(reply if self.is_odd and line.startswith("226") else line, **options)

    (tmp_path / "odd").mkdir()
    (tmp_path / "a.txt").write_text("line")
    with logins.ftp_server(Odd) as server, pytest.raises(JobError, match=message):
        read(f"{server.address}{tmp_path}")


def test_sftp_server_without_the_rename_extension_can_replace_files(tmp_path, monkeypatch):
    def unknown_extension(client, *paths):
        client._request(paramiko.sftp.CMD_EXTENDED, "unknown-rename", *paths)

    monkeypatch.setattr(paramiko.SFTPClient, "posix_rename", unknown_extension)
    for name in "ab":
        (tmp_path / name).write_text(name)
    with logins.sftp_server() as server:
        fs, folder = remote.opened(f"{server.address}{tmp_path}")
        fs.mv(f"{folder}/a", f"{folder}/c")
        fs.mv(f"{folder}/b", f"{folder}/c")
        with pytest.raises(FileNotFoundError):
            fs.mv(f"{folder}/a", f"{folder}/c")
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"c": "b"}


@pytest.mark.parametrize("resumes", [True, False])
def test_an_ftp_transfer_that_ends_early_is_resumed_or_fails(resumes, tmp_path):
    class Short(FTPHandler):
        def push_dtp_data(self, data, isproducer=False, file=None, cmd=None):
            if cmd == "RETR":
                data, isproducer = file.read(1000), False
            super().push_dtp_data(data, isproducer, file, cmd)

        def ftp_REST(self, line):  # noqa: N802
            return super().ftp_REST(line) if resumes else self.respond("502 Not implemented.")

    (tmp_path / "a.txt").write_text("line\n" * 500)
    with logins.ftp_server(Short) as server:
        if resumes:
            assert read(f"{server.address}{tmp_path}/a.txt") == ["line"] * 500
        else:
            with pytest.raises(JobError, match="the last 1,500 bytes did not arrive"):
                read(f"{server.address}{tmp_path}/a.txt")


def test_ftp_server_may_send_the_types_of_entries_in_capitals(tmp_path):
    class Capitals(FTPHandler.abstracted_fs):
        def format_mlsx(self, *arguments, **options):
            for line in super().format_mlsx(*arguments, **options):
                yield line.replace(b"type=dir", b"Type=Dir").replace(b"type=file", b"Type=FILE")

    class Handler(FTPHandler):
        abstracted_fs = Capitals

    (tmp_path / "inner").mkdir()
    (tmp_path / "a.txt").write_text("a")
    (tmp_path / "inner" / "b.txt").write_text("b")
    with logins.ftp_server(Handler) as server:
        assert read(f"{server.address}{tmp_path}") == ["a", "b"]
        assert read(f"{server.address}{tmp_path}/a.txt") == ["a"]


@pytest.mark.parametrize("has_mlst", [True, False])
def test_an_ftp_folder_is_listed_once_and_a_change_is_still_noticed(has_mlst, tmp_path):
    folder, listings = tmp_path / "stations", []

    class Counting(FTPHandler):
        def process_command(self, command, *arguments, **options):
            if command.startswith("MLS") and not has_mlst:
                return self.respond("500 Unknown command.")
            if command in ("MLSD", "LIST") and arguments[0] == str(folder):
                listings.append(command)
            if command == "RETR" and arguments[0].endswith("grows"):
                (tmp_path / "grows").write_text("a longer line")
            return super().process_command(command, *arguments, **options)

    folder.mkdir()
    for number in range(8):
        (folder / f"station-{number}").write_text(str(number))
    (tmp_path / "grows").write_text("line")
    with logins.ftp_server(Counting) as server:
        assert read(f"{server.address}{folder}") == list("01234567")
        assert len(listings) == 1
        with pytest.raises(JobError, match="changed"):
            read(f"{server.address}{tmp_path}/grows")


@pytest.mark.parametrize("size_bytes", [0, 32_768, 32_769, 300_000])
def test_sftp_reads_ranges_with_many_requests_at_once(size_bytes, tmp_path):
    content = random.Random(1).randbytes(size_bytes)
    (tmp_path / "a").write_bytes(content)
    with logins.sftp_server() as server:
        fs, path = remote.opened(f"{server.address}{tmp_path}/a")
        for start, end in (0, None), (5, 100_000), (32_768, 400_000), (400_000, 500_000):
            assert fs.cat_file(path, start, end) == content[start:end]
