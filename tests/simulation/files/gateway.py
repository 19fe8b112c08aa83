"""A simulation in which S3 clients race for a few keys and buckets while garbage collectors run.

Each request is a process that can be stopped or killed in any store call.

What must hold:

- At every moment a key holds the complete file of a write that has not been superseded. A key is
  missing only after a delete. A request that was refused changes nothing.
- A download returns the bytes of its file.
- A bucket outlasts its last key, unless a call to the store has failed.
- An upload that was completed or aborted leaves no part, unless a request has failed.
- In the end the store contains only the files, their chunks and their markers.

The exception is a limit in docs/internals/collector.md: a put or a copy that was stopped may leave
its key without a whole file. The completion of an upload never does.
"""

import math
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import count
from types import SimpleNamespace
from unittest.mock import patch

from dynamo import files
from dynamo.errors import DynamoError
from dynamo.files import ranges, writing
from dynamo.files.catalog import parts
from dynamo.files.manifest import manifests_among
from dynamo.s3 import bodies, completion, documents, objects, routes, signatures
from dynamo.s3.call import Call, Running
from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Request
from dynamo.simulation.world import EPOCH_S
from tests.simulation.files.processes import current
from tests.simulation.files.run import LEASE_S, Run

LASTING, DELETED = "/lasting", "/deleted"
"""The two buckets. `LASTING` starts as a folder without a bucket marker, and is never deleted."""
PATHS = (f"{LASTING}/a", f"{LASTING}/b", f"{DELETED}/a")
NAME = "x-amz-meta-write"
ABSENT, BROKEN = "no file", "a file without its chunks"


@dataclass
class Write:
    """A request that may leave its key in one of `states`. Times are event sequence numbers."""

    states: set[str]
    began_at: int
    ended_at: float = math.inf
    is_acknowledged: bool = False


class GatewayRun(Run):
    def __init__(self, seed, **options):
        super().__init__(seed, **options)
        self._actions = [self._put, self._get, self._copy_key, self._delete_key, self._renew_bucket]
        self._actions += [self._upload_in_parts] * 4
        self._events = count(1)
        self._writes = {path: [Write({ABSENT}, 0, 0, True)] for path in PATHS}
        self._seen = []
        """The observed key states, as (path, time, state) tuples."""
        self._states = {}
        self._contents_of = {}
        """Maps the name of each write to the bytes that it uploads."""
        self._must_last = False
        self._faults = 0
        self._patches = ExitStack()

    def run(self):
        now = lambda: EPOCH_S + self.clock.now  # noqa: E731
        time = SimpleNamespace(time=now, time_ns=lambda: int(now() * 1e9))
        secrets = SimpleNamespace(
            token_hex=lambda size: self.random.randbytes(size).hex(),
            randbits=self.random.getrandbits,
        )
        with self._patches:
            for replaced in [
                *((module, "time", time) for module in (parts, objects)),
                *((module, "secrets", secrets) for module in (parts, completion)),
                # A window of this many chunks keeps transfers from starting threads.
                *((module, "WINDOW_CHUNKS", 1000) for module in (ranges, writing)),
                (completion, "MIN_PART_BYTES", 1),
            ]:
                self._patches.enter_context(patch.object(*replaced))
            super().run()
        self._check_history()
        return self.violations

    def _master(self):
        """Create the first bucket as `dynamo put` would, instead of running jobs."""
        first = f"{LASTING}/a"
        write = Write({""}, 0)
        self._writes[first].append(write)
        self._insist(lambda: files.publish(self.store, first, files.of_small_file(b"")))
        write.ended_at, self._must_last = next(self._events), True

    def _user(self):
        while not self._is_calm:
            self.random.choice(self._actions)()
            current().sleep(self.random.uniform(0, self._pause_s))

    # Requests ------------------------------------------------------------------------------------

    def _send(self, method, path, query=(), headers=(), body=b"", *, gives=None):
        """Send an S3 request and return the reply, or None after any error.

        `gives` is the state in which the request should leave the key.
        """
        request = Request(method, b"", path, dict(query), {"content-length": "1", **dict(headers)})
        route, replies, refusals = routes.route_of(request), [], []
        write = Write({gives}, next(self._events))

        def serve():
            unchecked = bodies.Body(request.headers, signatures.UNSIGNED, None)
            call = Call(request, unchecked, self.store)
            try:
                running = Running(route.run, call)
                running.take(bodies.Arrival(body, is_last=True))
                replies.append(running.reply)
            except S3Error as error:
                refusals.extend([error] * (error.status < 500))
            except DynamoError:
                pass

        process = self._start(serve)
        if route.name == "CompleteMultipartUpload" and self.random.random() < 0.3:
            # Stop the process for long enough that the collector can scan twice.
            self.clock.after(self.random.uniform(0, 0.8), process.stop, LEASE_S)
        self._await([process])
        self._faults += process.was_disturbed or process.is_killed
        if gives and not refusals:
            if route.name in ("PutObject", "CopyObject") and process.stopped_until:
                write.states |= {ABSENT, BROKEN}
            write.ended_at, write.is_acknowledged = next(self._events), bool(replies)
            self._writes[path].append(write)
            self._seen.append((path, next(self._events), self._state_of(path)))
        return replies[0] if replies else None

    def _await(self, processes):
        while not all(one.has_ended for one in processes):
            current().sleep(0.2 if any(one.is_stopped for one in processes) else 0.05)

    def _race(self, *actions):
        def soon(action):
            current().sleep(self.random.uniform(0, 0.4))
            action()

        self._await([self._start(partial(soon, action)) for action in actions])

    def _new_write(self, contents):
        name = f"write-{next(self._numbers)}"
        self._contents_of[name] = contents
        return name

    def _some_source(self):
        """Return the headers for copying a random file's current version, and its contents."""
        path = self.random.choice(PATHS)
        etag = min((one.etag for one in manifests_among(self.store.truth(path))), default="") or "-"
        headers = {objects.SOURCE: path, f"{objects.SOURCE}-if-match": etag}
        return headers, self._contents_of.get(self._state_of(path), b"")

    # Clients -------------------------------------------------------------------------------------

    def _put(self, path=""):
        name = self._new_write(contents := self._contents())
        self._send("PUT", path or self.random.choice(PATHS), (), {NAME: name}, contents, gives=name)

    def _get(self):
        reply = self._send("GET", path := self.random.choice(PATHS))
        if reply and reply.body != self._contents_of.get(reply.headers.get(NAME), b""):
            self._violated(f"a download of {path} has other bytes than its upload")

    def _copy_key(self):
        headers, contents = self._some_source()
        headers |= {NAME: (name := self._new_write(contents)), objects.DIRECTIVE: "REPLACE"}
        self._send("PUT", self.random.choice(PATHS), (), headers, gives=name)

    def _delete_key(self, path=""):
        self._send("DELETE", path or self.random.choice(PATHS), gives=ABSENT)

    def _renew_bucket(self):
        path = f"{DELETED}/a"
        others = partial(self._put, path), partial(self._send, "PUT", DELETED)
        self._race(partial(self._delete_key, path), self._delete_bucket, self.random.choice(others))
        self._send("PUT", DELETED)

    def _delete_bucket(self):
        self._send("DELETE", DELETED)

    def _upload_in_parts(self):
        path, name, faults = self.random.choice(PATHS), self._new_write(b""), self._faults
        if not (reply := self._send("POST", path, {"uploads": ""}, {NAME: name})):
            return
        upload = {"uploadId": _text_in(reply, "InitiateMultipartUploadResult", "UploadId")}
        sent = [self._send_part(path, upload, number) for number in (1, 2)]
        self._contents_of[name] = b"".join(contents for _, contents in sent)
        listed = [documents.elements(PartNumber=n, ETag=one[0]) for n, one in enumerate(sent, 1)]
        body = documents.reply("CompleteMultipartUpload", Part=listed).body
        ends = []

        def complete():
            ends.append(self._send("POST", path, upload, (), body, gives=name))

        def abort():
            ends.append(self._send("DELETE", path, upload))

        another_part = partial(self._send_part, path, upload, self.random.choice([2, 3]))
        others = [abort] * 4 + [another_part] * 2 + [complete, self._delete_bucket]
        self._race(complete, *self.random.sample([*others, partial(self._put, path)], 2))
        left = [key for key in self.store.true_keys("/") if upload["uploadId"] in key]
        if left and any(ends) and self._faults == faults:
            self._violated(f"{left[0]} has outlasted its upload")

    def _send_part(self, path, upload, number):
        """Upload a part, sometimes as a range copy, and return its ETag and contents."""
        query, (source, contents) = {**upload, "partNumber": str(number)}, self._some_source()
        if len(contents) > 1 and self.random.random() < 0.2:
            source[f"{objects.SOURCE}-range"] = f"bytes=1-{len(contents) - 1}"
            if reply := self._send("PUT", path, query, source):
                return _text_in(reply, "CopyPartResult", "ETag"), contents[1:]
        reply = self._send("PUT", path, query, (), contents := self._contents())
        return reply.headers["etag"] if reply else "", contents

    # Checks --------------------------------------------------------------------------------------

    def _state_of(self, path):
        for file in manifests_among(self.store.truth(path)[:1]):
            return dict(file.headers).get(NAME, "") if self._is_whole(file) else BROKEN
        return ABSENT

    def _disturb(self):
        """Record the key states before every store call, then possibly inject a fault."""
        for path in PATHS:
            if (state := self._state_of(path)) != self._states.get(path):
                self._states[path] = state
                self._seen.append((path, next(self._events), state))
        lasting = [state for path, state in self._states.items() if path.startswith(LASTING)]
        if self._must_last and set(lasting) == {ABSENT} and not self.store.true_keys(LASTING):
            self._must_last = False
            if not any(one.was_disturbed for one in self._processes.values()):
                self._violated("a bucket has ended with its last key")
        super()._disturb()

    def _check_history(self):
        for path, at, state in self._seen:
            writes = self._writes[path]
            done = (one for one in writes if one.is_acknowledged and one.ended_at < at)
            since = max(one.began_at for one in done)
            possible = (one for one in writes if one.began_at < at and one.ended_at >= since)
            if not any(state in one.states for one in possible):
                self.violations.append(f"event {at}: {path} has {state}, and no write explains it")

    def _check_the_end(self):
        self._patches.enter_context(patch.object(parts, "ABANDONED_S", 0.0))
        super()._check_the_end()

    def _needed(self, manifests):
        return super()._needed({p: one for p, one in manifests.items() if not parts.folder_of(p)})


def _text_in(reply, root, tag):
    return documents.parse(reply.body, root).findtext(tag)
