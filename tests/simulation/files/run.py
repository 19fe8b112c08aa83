"""A simulation of file operations and garbage collection under process faults.

Users upload, copy, move, delete and restore files, and jobs replace their output. Meanwhile
collectors run, and any process may be stopped or killed.

What must hold:

- A file whose upload, copy, move or undelete has succeeded has all its chunks while it is there.
- Contents that nobody has deleted or replaced are at some path in the end.
- A deleted file keeps its chunks for `KEEP_S`.
- An upload succeeds however slow it is, and however long its process is stopped, also while its
  witnesses restart, unless the store fails or the nodes give its machine up.
- An upload that a running process has given up loses its lease.
- In the end the store contains only the files, their chunks and their markers.
"""

import json
from contextlib import contextmanager, suppress
from itertools import count
from random import Random
from types import SimpleNamespace

import msgspec

from dynamo import files
from dynamo.errors import DynamoError
from dynamo.files import smallfiles
from dynamo.files.catalog import keys, leases, moves, trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.manifest import manifests_among
from mapreduce.data.outputs.store import StoreOutput, manifest_of, sweep
from mapreduce.engine.plan import store_keys
from tests.simulation.files.processes import CHUNK_BYTES, Process, current, virtual
from tests.simulation.files.stores import Nodes, UnreplicatedStore

LEASE_S, KEEP_S = 10.0, 4.0
BUSY_S = 30.0
COLLECTED_S = (leases.PATIENCE + 12) * LEASE_S


class OutputWithoutMarker(StoreOutput):
    """A job output that writes no `_PUBLISHING` marker.

    The marker has no chunks, so it is irrelevant to the collector. Writing it would only change the
    run that each seed produces.
    """

    def mark(self, *arguments):
        pass

    def unmark(self, *arguments):
        pass


class Run:
    collected_s = COLLECTED_S
    stops_s = (0.3, 1, 3, 3 * LEASE_S)

    def __init__(self, seed, collector_type=GarbageCollector, on_nodes=False):
        self.random = random = Random(seed)
        self.store = Nodes(random, BUSY_S) if on_nodes else UnreplicatedStore(random)
        self.store.before_call, self.store.after_delete = self._disturb, self._after_delete
        self.clock = self.store.clock
        self.violations = []
        self._collector_type = collector_type
        self._processes = {}
        self._numbers = count()
        self._paths = []
        """Every path that has ever been written."""
        self._promised = {}
        """Maps each path to the manifest that a successful call stored there."""
        self._precious = {}
        """The files, by upload ID, that must survive unless a user deletes or replaces them."""
        self._given_up, self._purged = set(), set()
        self._kept = []
        """The deleted files, each with the time until which its chunks must be kept."""
        self._disturbing = random.choice([0.0, 0.01, 0.03])
        self._pause_s = random.choice([0.1, 0.5, 2.0])
        self._is_calm = False
        self._actions = [self._upload, self._upload_many, self._delete, self._purge, self._undelete]
        self._actions += [self._pipe] * random.choice([0, 1, 4])
        self._actions += [self._drop_one_of_two] * random.choice([0, 0, 1])
        self._actions += [self._copy] * random.choice([0, 1, 4])
        self._actions += [self._move] * random.choice([0, 2, 20])

    def run(self):
        with virtual(self.clock, self.random):
            workers = [self._start(self._user) for _ in range(3)] + [self._start(self._master)]
            for _ in range(self.random.choice([1, 2])):
                self._start(self._supervise_collector)
            self.clock.run(for_s=BUSY_S)
            self._is_calm = True
            self.store.calm()
            self.clock.run(until=lambda: all(one.has_ended for one in workers))
            last = self._start(self._check_the_end)
            self.clock.run(until=lambda: last.has_ended)
            for process in self._processes.values():
                process.is_killed = True
        return self.violations

    # Processes -----------------------------------------------------------------------------------

    def _start(self, work):
        name = f"process-{next(self._numbers)}"
        process = self._processes[name] = Process(self.clock, name, work)
        return process

    def _command(self, work):
        """Run `work` in a process that is subject to faults, and return whether it succeeded."""
        done = []

        def tolerant():
            with suppress(DynamoError):
                work()
                done.append(True)

        process = self._start(tolerant)
        while not process.has_ended:
            current().sleep(0.2 if process.is_stopped else 0.05)
        return bool(done)

    def _disturb(self):
        process, random = current(), self.random
        if self._is_calm or random.random() >= self._disturbing:
            return
        if random.random() < 0.3:
            process.is_killed = True
        else:
            process.stop(random.choice(self.stops_s))
            if (draw := random.random()) < 0.5:
                process.is_given_up = process.was_disturbed = True
            elif draw < 0.65:
                self.clock.after(1.0, self.store.restart_witnesses)
        process.sleep(0)

    def _supervise_collector(self):
        def collect():
            collector = self._collector_type(self.store, LEASE_S, KEEP_S)
            while True:
                with suppress(DynamoError):
                    collector.collect()
                current().sleep(self.random.uniform(0, 4 if self._is_calm else self._pause_s))

        while True:
            self._command(collect)

    # Users ---------------------------------------------------------------------------------------

    def _user(self):
        while not self._is_calm:
            self._command(self.random.choice(self._actions))
            current().sleep(self.random.uniform(0, self._pause_s))

    def _new_path(self):
        self._paths.append(f"/{self.random.randrange(1000):03d}-{next(self._numbers)}")
        return self._paths[-1]

    def _some_file(self, also=()):
        there = [path for path in (*self._paths, *also) if self.store.truth(path)]
        return self.random.choice(there or ["/none"])

    def _contents(self):
        return self.random.randbytes(self.random.randint(520, 2 * CHUNK_BYTES)).replace(b"\n", b"")

    def _upload(self):
        path = self._some_file() if self.random.random() < 0.3 else self._new_path()
        with files.Writer(self.store) as writer:
            writer.write(self._contents() + bytes(20))
        current().sleep(self.random.choice([0, 0, 0, 0, 2 * LEASE_S]))
        before = files.read_target(self.store, path)
        self._give_up(path, before)
        with self._must_succeed():
            files.publish(self.store, path, writer.manifest, before)
        self._promise(path, writer.manifest)

    def _pipe(self):
        size_bytes = self.random.choice([CHUNK_BYTES - 1, CHUNK_BYTES + 1])
        path, blocks = self._new_path(), [b"", self.random.randbytes(size_bytes)]
        source = SimpleNamespace(read=lambda size_bytes: blocks.pop())
        with self._must_succeed():
            manifest = files.write(self.store, path, source)
        self._promise(path, manifest)

    @contextmanager
    def _must_succeed(self):
        try:
            yield
        except DynamoError as error:
            if not current().was_disturbed and isinstance(self.store, UnreplicatedStore):
                self._violated(f"an upload has failed for no reason: {error}")
            raise

    def _drop_one_of_two(self):
        """Check that an abandoned lease ends while another upload keeps the process connected."""
        dropped, other = keys.new_lease(), keys.new_lease()
        leases.take(self.store, dropped)
        leases.take(self.store, other)
        leases.abandon([dropped])
        give_up_at = self.clock.now + BUSY_S + COLLECTED_S
        while self.store.truth(keys.LEASES + dropped):
            if self.clock.now > give_up_at:
                self._violated("a lease that was given up stays while its process runs")
                break
            current().sleep(LEASE_S / 2)
        leases.release(self.store, [other])

    def _upload_many(self):
        contents = {self._new_path(): self.random.randbytes(550) for _ in range(2)}
        for path, manifest in smallfiles.write_many(self.store, contents).items():
            self._promise(path, manifest)
            self._precious.update(dict.fromkeys(keys.uploads_in([manifest]), manifest))

    def _copy(self):
        source, target = self._some_file(also=["/out/part-00000"]), self._new_path()
        links = dict(moves.copies_of(self.store, {target: source}).items())
        is_sound = self._promised.get(source) in manifests_among(links[target].reading.values)
        moves.link(self.store, links)
        if is_sound:
            self._promise(target, links[target].manifest)

    def _move(self):
        source, target = self._some_file(), self._new_path()
        promised = self._promised.get(source)
        moves.move(self.store, {target: source})
        if promised:
            self._promise(target, promised)

    def _delete(self):
        path, began_at = self._some_file(), self.clock.now
        before = self.store.get(path)
        promised = self._promised.get(path)
        self._give_up(path, before)
        files.remove(self.store, path, before)
        if promised in manifests_among(before.values):
            self._kept.append((promised, began_at + KEEP_S))

    def _purge(self):
        path = self._some_file()
        before = self.store.get(path)
        self._give_up(path, before)
        self._purged |= self._uploads(manifests_among(before.values))
        files.remove(self.store, path, before, purge=True)

    def _undelete(self):
        key, record = self.random.choice(list(trash.records_under(self.store)) or [("", None)])
        if record and record.path in self._paths:
            self._give_up(record.path, self.store.get(record.path))
            # A failing undelete may briefly put a file at the path.
            if not self.store.truth(record.path):
                self._promised.pop(record.path, None)
            moves.undelete(self.store, [(key, record)])
            if record.is_settled and not self._uploads([record.manifest]) & self._purged:
                self._promise(record.path, record.manifest)

    def _give_up(self, path, before):
        self._given_up |= self._uploads(manifests_among([*before.values, *self.store.truth(path)]))

    # Jobs ----------------------------------------------------------------------------------------

    def _master(self):
        while not self._is_calm:
            self._run_job(f"job-{next(self._numbers)}")

    def _insist(self, work):
        """Retry `work` until it succeeds, as the successors of a dead master would."""
        while not self._command(work):
            current().sleep(0.5)

    def _run_job(self, run):
        store, parts = self.store, []
        output = OutputWithoutMarker(store, "/out", run)

        def record(state):
            value = json.dumps({"run": run, "state": state}).encode()
            self._insist(lambda: store.put(store_keys.status("job"), value))

        record("running")
        while not parts:
            blocks = [(self._contents() + bytes(20), 1)]
            self._command(
                lambda blocks=blocks: parts.append(output.write("part-00000", "", blocks))
            )
        current().sleep(self.random.choice([0, 1, 2 * LEASE_S]))
        succeeds = self.random.random() < 0.6
        if succeeds:
            self._insist(lambda: output.replace(run, parts, {"job": "job"}))
            manifest = msgspec.msgpack.decode(parts[0].token, type=files.Manifest)
            self._promise("/out/part-00000", manifest)
        else:
            self._insist(lambda: output.back_up(run))
            current().sleep(self.random.uniform(0, 3))
        self._insist(lambda: output.recover(run))
        record("succeeded" if succeeds else "failed")
        self._command(lambda: sweep(store, run, map(manifest_of, parts) if succeeds else ()))

    # Checks --------------------------------------------------------------------------------------

    def _violated(self, text):
        self.violations.append(f"{self.clock.now:.2f} s: {text}")

    def _promise(self, path, manifest):
        self._promised[path] = manifest
        self._check_file(path, manifest)

    def _chunk_keys(self, manifest):
        return manifest.chunk_keys

    def _uploads(self, manifests):
        return {keys.upload_of(key) for one in manifests for key in self._chunk_keys(one)}

    def _is_whole(self, manifest):
        return all(map(self.store.truth, self._chunk_keys(manifest)))

    def _check_file(self, path, manifest):
        """Report a violation if the file is still at `path` but has lost a chunk.

        Files are compared by their chunks, because a commit changes the timestamps of its parts.
        """
        stored = [list(one.chunk_keys) for one in manifests_among(self.store.truth(path))]
        if list(manifest.chunk_keys) in stored and not self._is_whole(manifest):
            self._violated(f"{path} has lost a chunk")

    def _after_delete(self, key):
        if not (upload := keys.upload_of(key)):
            return
        for path, manifest in self._promised.items():
            if key in self._chunk_keys(manifest):
                self._check_file(path, manifest)
        for manifest, until in () if upload in self._purged else self._kept:
            if (
                key in self._chunk_keys(manifest)
                and self.clock.now < until
                and not self._is_whole(manifest)
            ):
                self._violated(f"a deleted file has lost the chunk {key} too early")

    def _check_the_end(self):
        give_up_at, left = self.clock.now + self.collected_s, None
        while left != set() and self.clock.now < give_up_at:
            current().sleep(LEASE_S / 2)
            with suppress(DynamoError):
                manifests = files.stat_many(self.store, self.store.list("/"))
                left = set(self.store.list("")) - self._needed(manifests)
        if left != set():
            self._violated(f"these keys stay for ever: {sorted(left or ())[:3]}")
        for path, manifest in self._promised.items():
            self._check_file(path, manifest)
        there = self._uploads(one for one in manifests.values() if self._is_whole(one))
        for upload in sorted(self._precious.keys() - self._given_up - there):
            self._violated(f"nobody has deleted the upload {upload}, and it is gone")

    def _needed(self, manifests):
        chunks = {key for manifest in manifests.values() for key in self._chunk_keys(manifest)}
        marks = {keys.SHARED + upload for upload in self._uploads(manifests.values())}
        return {*manifests, *chunks, *marks, store_keys.status("job")}


class StoppedUploadsRun(Run):
    """A run of uploads that are often stopped for longer than their leases last."""

    stops_s = (0.3, 4 * LEASE_S)

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._actions = [self._pipe]
        self._disturbing = 0.15
        self._pause_s = 2.0
        self._uploaders = set()

    def _pipe(self):
        self._uploaders.add(current())
        super()._pipe()

    def _disturb(self):
        if current() in self._uploaders:
            super()._disturb()
