"""The client of a running cluster. It is thread-safe.

A background thread runs the sockets. Requests that threads make while an earlier call to a node is
in flight travel together in the next one, so a hundred threads cost little more than one. A request
goes to a replica of its key (to the node that `prefer` names, if it is one), and to the next
replica if that one does not answer or is slow.
"""

import os
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from functools import partial
from itertools import count, repeat
from typing import Generic, TypeVar, cast

import msgspec

import dynamo.keyfiles as keyfiles
import dynamo.net.client.dropping as dropping
import dynamo.net.client.paging as paging
import dynamo.net.client.scanning as scanning
import dynamo.net.traffic as traffic
import dynamo.users as users
from dynamo.addresses import check_all
from dynamo.arguments import check_key, check_replicas, check_string, check_timeout, check_value
from dynamo.errors import BatchFailed, DynamoError, Unreachable
from dynamo.net.client.batches import Batch, SizeBytes, batches_of, isolating, singly
from dynamo.net.client.calls import NO_ORDERS, Call, Operation, Outcome, PartlyWritten
from dynamo.net.client.deletion_log import tell_nodes
from dynamo.net.client.flow_control import FIRST_KEYS, Window, WindowCall, WindowSender
from dynamo.net.client.hub_router import HubRouter
from dynamo.net.client.put_order import KeyOrder
from dynamo.net.client.round_errors import NAME
from dynamo.net.client.session import Session, Sessions
from dynamo.net.client.space_survey import SpaceSurvey
from dynamo.net.traffic import Traffic
from dynamo.net.transport import probe
from dynamo.net.transport.hub import HubThread
from dynamo.net.transport.probe import (
    LoadByAddress,
    StatusByAddress,
    note_other_versions,
    statuses_of,
)
from dynamo.net.transport.sockets import SocketContext
from dynamo.options import Listing, PutOptions, ReadOptions
from dynamo.protocol.messages import (
    ClientRequest,
    Condition,
    ErrorReply,
    Get,
    GetReply,
    GetRing,
    Item,
    KeyRequest,
    ListKeys,
    ListKeysReply,
    ListProposals,
    ListProposalsReply,
    Message,
    Put,
    PutReply,
    Request,
    RoundReply,
    repeated,
)
from dynamo.store import Dropped, Neighbourhood, Reading, Scanned, Sightings, Store, Written
from dynamo.system.interrupts import RemoteResult
from dynamo.values.ring import Ring
from dynamo.values.versions import Context, Siblings

Result = TypeVar("Result")


class Client(Store):
    """A connection to the store of a running cluster, with the methods of `dynamo.store.Store`.

    ```python
    with Client("127.0.0.1:7401", key="keys/server.key") as store:
        store.put("colour", b"green")
    ```

    Any number of threads or gevent greenlets can share a client. It connects in the background,
    so creating it succeeds even while all nodes are down. It connects again in a forked child,
    so a module may create it at import. An unclosed client is closed when it is
    garbage-collected; unfinished requests, listings and open files keep it alive.

    Args:
        addresses: The "host:port" of one or more nodes. The first node that answers tells the
            client about the others.
        prefer: The name of the node to ask first, for the keys that it stores. Files and other bulk
            work prefer all nodes on that node's host.
        timeout_s: A request fails after this many seconds, even if it is making progress. Each
            call can override it. By default only `silence_s` applies.
        silence_s: Without a `timeout_s`, a request fails after this many seconds with neither
            an answer nor progress. Calls therefore wait for a slow link or a busy cluster.
        relay: For sandboxed tasks without a network, the folder that contains the sockets of
            their worker's proxy.
        key: The path of an access key file, or "" for none. Defaults to the environment
            variable `DYNAMO_KEY`.
        cluster: If set, nodes refuse the client unless their cluster has this name.

    Raises:
        RequestError: An address or a time limit is invalid.

    Examples:
        `Cluster.store` is a client with the addresses from a cluster.ini:

        >>> from mapreduce import Cluster
        >>> cluster = Cluster("cluster.ini")
        >>> store = cluster.store
        >>> written = store.put("colour", b"green")
        >>> store.get("colour").value
        b'green'
    """

    def __init__(
        self,
        addresses: str | Iterable[str],
        *,
        prefer: str | None = None,
        timeout_s: float | None = None,
        silence_s: float = 10.0,
        relay: str = "",
        key: str | os.PathLike[str] | keyfiles.KeyFile | None = None,
        cluster: str = "",
    ) -> None:
        self._addresses = [check_string("an address", address) for address in check_all(addresses)]
        if timeout_s is None:
            self._timeout_s = check_timeout("silence_s", silence_s)
        else:
            self._timeout_s = check_timeout("timeout_s", timeout_s)
        self._is_strict = timeout_s is not None
        self._in_task = traffic.is_in_task()
        self._ids = count(1)
        self._window_keys = FIRST_KEYS
        self._free_space = SpaceSurvey()
        self._key = keyfiles.chosen(key)
        next_id = self._ids.__next__
        self._sessions = Sessions(
            partial(Session, self._addresses, prefer, relay, self._key, cluster, next_id)
        )

    @property
    def _hub(self) -> HubThread:
        return self._sessions.here().hub

    @property
    def _router(self) -> HubRouter:
        return self._sessions.here().router

    @property
    def _context(self) -> SocketContext:
        return self._sessions.here().context

    @property
    def person(self) -> str:
        return users.acting(self._key)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        """Wait for unfinished `put_async` calls, and close the connections.

        Leaving a `with` block or exiting the program normally does the same. The puts may take
        until their timeouts, and a warning is logged if any fail. All other waiting calls, and
        later calls, raise `Unreachable` immediately.

        After Ctrl-C the puts fail immediately too. In a future's callback, `close` returns at
        once, and the puts finish in the background.

        Examples:
            >>> client = Client(cluster.config.nodes[0].address)
            >>> future = client.put_async("colour", b"green")
            >>> client.close()
            >>> future.done()
            True
        """
        self._sessions.close()

    def locate(
        self, key: str, *, n: int | None = None, timeout_s: float | None = None
    ) -> tuple[str, ...]:
        key = check_key(key)
        n = check_replicas("n", n)
        ring, _ = self._known_ring("locate", key, timeout_s)
        return ring.preference_list(key, ring.capped(n or 0))

    def status(self, timeout_s: float = 2.0) -> StatusByAddress:
        """Fetch the status of each node whose address was passed to this client.

        Args:
            timeout_s: Seconds to wait for the nodes.

        Returns:
            For each address, the node's status as a dict, or a string that says why the node
            did not answer.

        Examples:
            Find the nodes that are down:

            >>> [address for address, status in store.status().items() if isinstance(status, str)]
            []
        """
        statuses = self._statuses_at(self._addresses, timeout_s)
        note_other_versions(statuses)
        return statuses

    def last_hour(self, timeout_s: float = 2.0) -> LoadByAddress:
        """Fetch the last hour's load of each node whose address was passed to this client.

        Args:
            timeout_s: Seconds to wait for the nodes.

        Returns:
            For each address, a list with `[puts, gets, p99 latency in ms]` for each ten-second
            period, oldest first, or a string that says why the node did not answer.

        Examples:
            >>> periods = store.last_hour()[cluster.config.nodes[0].address]
            >>> puts_last_minute = sum(puts for puts, gets, p99_ms in periods[-6:])
        """
        return self._hub.call(
            lambda: statuses_of(self._addresses, timeout_s, self._context, "last_hour")
        )

    def _log_deletion(self, path: str, files: int, size_bytes: int, purge: bool) -> bool:
        """Ask the nodes to log that this user is about to delete the folder `path`.

        Returns whether any node has logged it.
        """
        arguments = self._addresses, self._context, path, files, size_bytes, purge
        return self._hub.call(lambda: tell_nodes(*arguments))

    def _stay_connected(self, is_needed: Callable[[], bool], *, wait: bool) -> str:
        presence = self._router.presence
        id = self._sessions.here().id
        self._hub.post(partial(presence.keep, is_needed))
        if wait:
            self._known_ring("connection", id, None)  # raises if no node answers
            self._hub.call(presence.wait)
        return id

    def _witnesses(self) -> tuple[str, ...]:
        return tuple(self._router.presence.witnesses)

    def _sightings(self) -> Sightings:
        arguments = self._addresses, self._timeout_s, self._context, "sightings"
        sightings = Sightings(set(), set())
        for address, answer in self._hub.call(lambda: statuses_of(*arguments)).items():
            if isinstance(answer, str):
                raise Unreachable(f"the node at {address} may know a stopped client: {answer}")
            sightings.witnesses.add(answer["witness"])
            sightings.stopped.update(answer["stopped"])
        return sightings

    def _corrupt_keys(self) -> set[str]:
        arguments = self._addresses, 2.0, self._context, "corrupt_keys"
        answers = self._hub.call(lambda: statuses_of(*arguments)).values()
        return {key for answer in answers if not isinstance(answer, str) for key in answer}

    def _proposed_values(self, prefix: str) -> Iterator[bytes]:
        from dynamo.protocol.paxos import open_proposals  # slow to import

        def ask(address: str, request: ListProposals) -> ListProposalsReply:
            arguments = address, request, self._timeout_s, self._context
            reply = self._hub.call(lambda: probe.ask(*arguments))
            if not isinstance(reply, ListProposalsReply):
                why = reply.detail if isinstance(reply, ErrorReply) else reply
                raise Unreachable(f"the node at {address} may have an open proposal: {why}")
            return reply

        for address in self._addresses:
            yield from open_proposals.values_of(partial(ask, address), prefix)

    def _drop_ephemeral(self, prefix: str) -> Dropped | None:
        def ask_each(names: Collection[str], request: Request) -> dropping.Replies:
            addresses = {name: members[name] for name in names}
            return probe.ask_each(addresses, request, dropping.SILENCE_S, context)

        self._known_ring("drop", prefix, None)
        members = self._hub.call(self._router.reachable_members)
        context = self._context
        return self._hub.call(lambda: dropping.drop(prefix, members, ask_each))

    def put_async(
        self,
        key: str,
        value: bytes,
        *,
        context: Context | None = None,
        n: int | None = None,
        w: int | None = None,
        timeout_s: float | None = None,
        durable: bool | None = None,
        ttl_s: float | None = None,
        ephemeral: bool = False,
        if_absent: bool = False,
        if_context: Context | None = None,
    ) -> RemoteResult[Written]:
        """Start a `put` without waiting for it.

        `close` and a normal exit of the program wait for unfinished puts. You need not wait
        before you put or delete the same key again through this client: the later call wins, if
        neither call has a context or a condition.

        Args:
            key: The key to write.
            value: At most 8 MiB of bytes.
            context: The context of the get whose values are to be replaced. `Store.put` has
                the rules for this and the following arguments.
            n: Number of replicas.
            w: Number of replicas that must store the value.
            timeout_s: Time limit in seconds.
            durable: Whether to wait for fsync.
            ttl_s: Seconds until the value expires.
            ephemeral: Leave no tombstone when the value expires.
            if_absent: Write only if the key has no value.
            if_context: Write only if the key is unchanged since the get that returned this context.

        Returns:
            A `concurrent.futures.Future` with the put's result or error, which asyncio code can
            also `await`. It completes within the timeout and can't be cancelled. Its callbacks
            run in the client's thread and must not block. It fails with `Overloaded` if the
            client has 512 MiB of asynchronous calls in progress.

        Examples:
            >>> futures = [store.put_async(f"seat:{number}", b"free") for number in range(3)]
            >>> written = [future.result() for future in futures]  # raises if a put failed
            >>> store.get("seat:2").value
            b'free'
        """
        key = check_key(key)
        value = check_value(value)
        options = PutOptions(
            context, n, w, timeout_s, durable, ttl_s, ephemeral, if_absent, if_context
        )
        return self._begin_write(key, value, options, is_async=True)

    def get_async(
        self,
        key: str,
        *,
        n: int | None = None,
        r: int | None = None,
        timeout_s: float | None = None,
    ) -> RemoteResult[Reading]:
        """Start a `get` without waiting for it.

        Args:
            key: The key to read.
            n: Number of replicas. See `Store` for the defaults of `n`, `r` and `timeout_s`.
            r: Number of replicas that must answer.
            timeout_s: Time limit in seconds.

        Returns:
            A future with the get's `Reading` or error. It behaves like that of `put_async`.

        Examples:
            >>> written = store.put("colour", b"green")
            >>> future = store.get_async("colour")
            >>> future.result().value  # in a coroutine: (await future).value
            b'green'
        """
        key = check_key(key)
        return self._begin_read(key, ReadOptions(n, r, timeout_s), is_async=True)

    def _begin_read(
        self, key: str, options: ReadOptions, is_async: bool = False
    ) -> RemoteResult[Reading]:
        request = self._get_request([key], options)
        return self._begin(
            "get",
            [(key, request)],
            options.timeout_s,
            lambda done: _readings(_only(done))[0],
            traffic.of_key(key, self._in_task),
            is_async=is_async,
        ).future

    def _begin_write(
        self, key: str, value: bytes | None, options: PutOptions, is_async: bool = False
    ) -> RemoteResult[Written]:
        session = self._sessions.here()
        orders = NO_ORDERS
        if _is_blind(options):
            order = session.put_order
            orders = order.for_async_put(key) if is_async else order.for_awaited_write([key])
        began_at = time.monotonic()
        write = Operation(
            "delete" if value is None else "put",
            key,
            self._put_request({key: value}, [key], options, _time_of(options)),
            self._limit_s(options.timeout_s),
            began_at,
            bool(options.written_at),
            bool(options.timeout_s) or self._is_strict,
            traffic.of_key(key, self._in_task),
        )
        write.orders = orders
        call = Call([write], lambda done: next(_written(_only(done))), is_async, self)
        return self._dispatch(call, session).future

    def _read(self, key: str, options: ReadOptions) -> Reading:
        return self._begin_read(key, options).result()

    def _write(self, key: str, value: bytes | None, options: PutOptions) -> Written:
        return self._begin_write(key, value, options).result()

    def _entries(self, listing: Listing, options: ReadOptions) -> Iterator[tuple[str, bytes]]:
        def ask(request: ListKeys) -> ListKeysReply:
            request = msgspec.structs.replace(request, id=next(self._ids))
            kind = traffic.of_page(request.prefix, is_first=request.after in ("", listing.after))
            page = self._ask("list", request.prefix, request, options.timeout_s, kind)
            return cast(ListKeysReply, page)

        return paging.entries(ask, listing, options)

    def _partition_owners(self) -> Sequence[tuple[str, ...]]:
        ring, n = self._known_ring("scan", "", None)
        return [ring.partition_owners(partition, n) for partition in range(len(ring.owners))]

    def _neighbourhood(self) -> Neighbourhood:
        self._known_ring("locate", "", None)  # the nodes' hosts arrive with the ring
        return self._router.neighbourhood()

    def _writes_zstd(self) -> bool:
        self._known_ring("put", "", None)  # the nodes' stage arrives with the ring
        return self._router.writes_zstd

    def _may_contain_zstd(self) -> bool:
        # Ask all members, because one that has lost its disk may not know of the switch yet.
        is_written = self._writes_zstd()
        members = self._hub.call(self._router.reachable_members)
        statuses = self._statuses_at(list(members.values()), timeout_s=10.0).values()
        stages = {status["ring"].get("zstd") for status in statuses if isinstance(status, dict)}
        return is_written or not stages or not stages.isdisjoint(["required", "written"])

    def _short_of_space(self) -> frozenset[str]:
        members = self._hub.call(self._router.reachable_members)
        return self._free_space.short_nodes(members, self._statuses_at)

    def _statuses_at(self, addresses: list[str], timeout_s: float) -> StatusByAddress:
        return self._hub.call(lambda: statuses_of(addresses, timeout_s, self._context))

    def _scan(self, prefix: str, partition: int) -> Iterator[Scanned]:
        def ask(key: str, request: ListKeys | Get) -> Message:
            request = msgspec.structs.replace(request, id=next(self._ids))
            return self._ask("scan", key, request, None, Traffic.BULK)

        return scanning.scan(ask, self._known_ring("scan", prefix, None)[0], prefix, partition)

    def _read_current(
        self, key: str, settle: bool, timeout_s: float | None
    ) -> tuple[tuple[bytes, ...], str]:
        reply = self._rounds("get", Get(0, (key,)), "", timeout_s, settle)
        return reply.copy.values, reply.version

    def _swap(self, key: str, version: str, value: bytes | None, options: PutOptions) -> str:
        now = time.time()
        put = Put(
            0,
            (Item(key, value),),
            now,
            expires_at=options.expires_at(now),
            condition=Condition.UNCHANGED,
        )
        return self._rounds(NAME, put, version, options.timeout_s).version

    def _rounds(
        self,
        name: str,
        request: KeyRequest,
        version: str,
        timeout_s: float | None,
        settle: bool = False,
    ) -> RoundReply:
        """Run a compare-and-set or `get_current`, which may take several Paxos rounds."""
        limit_s = self._limit_s(timeout_s)
        is_strict = bool(timeout_s) or self._is_strict
        tried: set[str] = set()
        kind = traffic.of_key(request.key, self._in_task)

        def begin(attempt: KeyRequest, left_s: float) -> "Future[Message]":
            left_s = round(left_s, 3) if is_strict else limit_s  # rounded for error messages
            operation = Operation(
                name, attempt.key, attempt, left_s, is_strict=is_strict, traffic=kind
            )
            operation.tried = tried  # after a failure, the next try goes to another node
            return self._dispatch(Call([operation], _only)).future

        return self._sessions.here().rounds.call(request, version, begin, limit_s, settle)

    def _read_many(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Reading]:
        kind = traffic.of_keys(keys, in_task=self._in_task)
        return self._get_all(_Tally("get", _readings, kind), keys, options)

    def _read_versions(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Siblings]:
        # This is bulk work even for a few keys, because backups read large values in small batches.
        tally = _Tally("get", lambda reply: cast(GetReply, reply).siblings, Traffic.BULK)
        return self._get_all(tally, keys, options)

    def _read_with_versions(self, key: str) -> tuple[Reading, Siblings]:
        kind = traffic.of_key(key, self._in_task)
        reply = self._ask("get", key, self._get_request([key], ReadOptions()), None, kind)
        return _readings(reply)[0], cast(GetReply, reply).siblings[0]

    def _get_all(
        self, tally: "_Tally[Result]", keys: Sequence[str], options: ReadOptions
    ) -> dict[str, Result]:
        def request(batch: Batch) -> ClientRequest:
            return self._get_request(batch, options)

        missing = keys
        timeout_s = options.timeout_s
        while missing:  # a reply at its size limit lacks the last keys of the batch
            batches = singly(self._batches("get", missing, _unknown_size, timeout_s))
            self._send_all(tally, batches, _unknown_size, request, timeout_s)
            missing = [key for key in missing if key not in tally.done and key not in tally.failed]
        return tally.result(keys)

    def _write_many(
        self, items: Mapping[str, bytes | None], options: PutOptions
    ) -> dict[str, Written]:
        kind = traffic.of_keys(items, sum(map(len, filter(None, items.values()))), self._in_task)
        tally = _Tally("delete" if None in items.values() else "put", _written, kind)
        orders = NO_ORDERS
        if items and _is_blind(options):
            orders = self._sessions.here().put_order.for_awaited_write(items)
        began_at = time.monotonic()
        now = _time_of(options)
        timeout_s = options.timeout_s

        def size_bytes(key: str) -> int:
            return len(items[key] or b"")

        def request(batch: Batch) -> ClientRequest:
            return self._put_request(items, batch, options, now)

        batches = self._batches(tally.operation, list(items), size_bytes, timeout_s)
        if orders:  # an order can move a batch's timestamp ahead, which must not affect other keys
            batches = isolating(orders, batches)
        keeps_time = bool(options.written_at)
        self._send_all(tally, batches, size_bytes, request, timeout_s, began_at, keeps_time, orders)
        return tally.result(items)

    def _get_request(self, batch: Batch, options: ReadOptions) -> Get:
        n = check_replicas("n", options.n)
        r = check_replicas("r", options.r)
        return Get(next(self._ids), tuple(batch), n, r)

    def _put_request(
        self, items: Mapping[str, bytes | None], batch: Batch, options: PutOptions, now: float
    ) -> Put:
        return Put(
            next(self._ids),
            tuple([Item(key, items[key], options.seen) for key in batch]),
            now,
            check_replicas("n", options.n),
            check_replicas("w", options.w),
            durable=options.fsync,
            expires_at=options.expires_at(now),
            ephemeral=options.ephemeral,
            condition=_condition(options),
            first_try=True,
        )

    def _batches(
        self, name: str, keys: Sequence[str], size_bytes: SizeBytes, timeout_s: float | None
    ) -> Iterable[Batch]:
        """Split `keys` into batches by their owners. A single key does not wait for the ring."""
        if len(keys) <= 1:
            return [keys] if keys else []
        ring, _ = self._known_ring(name, keys[0], timeout_s)
        return batches_of(keys, ring, size_bytes, is_short=self._router.has_application)

    def _send_all(
        self,
        tally: "_Tally[Result]",
        batches: Iterable[Batch],
        size_bytes: SizeBytes,
        request: Callable[[Batch], ClientRequest],
        timeout_s: float | None,
        began_at: float = 0.0,
        keeps_time: bool = False,
        orders: Mapping[str, KeyOrder] = NO_ORDERS,
    ) -> None:
        """Send a request for each batch; add the outcomes to `tally`.

        If one key made a batch fail, all its keys are sent again, each alone.
        """

        def send(window: Window, again: bool = False) -> WindowCall:
            requests = [(batch[0], request(batch)) for batch in window]
            if again:
                requests = [(key, repeated(message)) for key, message in requests]
            return self._begin(
                tally.operation,
                requests,
                timeout_s,
                lambda done: done,
                tally.kind,
                began_at,
                keeps_time,
                orders=orders,
            )

        known = self._router.known if batches else None
        nodes = known[0].owners if known else ()
        sender = WindowSender(
            self._window_keys,
            size_bytes,
            self._limit_s(timeout_s),
            nodes,
            lambda: self._router.round_trip_s,
        )
        alone: list[Batch] = []
        for batch, outcome in sender.outcomes(batches, send):
            if isinstance(outcome, ErrorReply):
                alone += [[key] for key in batch]
            else:
                tally.add(batch, outcome)
        for batch, outcome in sender.outcomes(alone, partial(send, again=True)):
            tally.add(batch, outcome)
        self._window_keys = sender.max_keys

    def _known_ring(self, name: str, key: str, timeout_s: float | None) -> tuple[Ring, int]:
        """Return the latest known ring and the cluster's N, fetching them if necessary."""
        if self._router.known is None:  # the router fetches the ring before it sends any request
            self._ask(name, key, GetRing(next(self._ids)), timeout_s)
        assert self._router.known
        return self._router.known

    def _ask(
        self,
        name: str,
        key: str,
        request: ClientRequest,
        timeout_s: float | None,
        kind: Traffic = Traffic.OTHER,
    ) -> Message:
        return self._begin(name, [(key, request)], timeout_s, _only, kind).future.result()

    def _begin(
        self,
        name: str,
        requests: Sequence[tuple[str, ClientRequest]],
        timeout_s: float | None,
        finish: Callable[[Sequence[Outcome]], Result],
        kind: Traffic = Traffic.OTHER,
        began_at: float = 0.0,
        keeps_time: bool = False,
        is_async: bool = False,
        orders: Mapping[str, KeyOrder] = NO_ORDERS,
    ) -> Call[Result]:
        """Hand requests to the socket thread, which completes the call's future by its deadline.

        `finish` turns the outcomes into the future's result. Only writes need `began_at`,
        `keeps_time` and `orders`: see `Operation`.
        """
        limit_s = self._limit_s(timeout_s)
        is_strict = bool(timeout_s) or self._is_strict
        operations = [
            Operation(name, key, request, limit_s, began_at, keeps_time, is_strict, kind)
            for key, request in requests
        ]
        for write in operations if orders else ():
            items = cast(Put, write.request).items
            write.orders = {item.key: orders[item.key] for item in items if item.key in orders}
        return self._dispatch(Call(operations, finish, is_async, self))

    def _limit_s(self, timeout_s: float | None) -> float:
        return check_timeout("timeout_s", timeout_s) or self._timeout_s

    def _dispatch(self, call: Call[Result], session: Session | None = None) -> Call[Result]:
        session = session or self._sessions.here()
        if not call.is_async:
            session.hub.check_may_wait()
        session.hub.post(partial(session.router.dispatch, call))
        return call


def count_as_task(store: Store) -> None:
    """Classify all further requests of `store` as a task's traffic, not an application's.

    A master or a restore writes users' keys, sometimes in small batches. If those looked like
    an application's requests, its own bulk work would yield to them.
    """
    if isinstance(store, Client):
        store._in_task = True


class _Tally(Generic[Result]):
    """The results and errors of a multi-key call, by key.

    The function `results` extracts the result for each key of a batch from a node's reply.
    """

    def __init__(
        self, operation: str, results: Callable[[Message], Iterable[Result]], kind: Traffic
    ) -> None:
        self.kind = kind
        self.operation = operation
        self.done: dict[str, Result] = {}
        self.failed: dict[str, DynamoError] = {}
        self._results = results

    def add(self, batch: Batch, outcome: Outcome) -> None:
        if isinstance(outcome, DynamoError):
            self.failed.update(dict.fromkeys(batch, outcome))
        elif isinstance(outcome, PartlyWritten):
            self.failed.update(outcome.failed)
            self.add([key for key in batch if key not in outcome.failed], outcome.reply)
        else:
            self.done.update(zip(batch, self._results(outcome)))

    def result(self, keys: Iterable[str]) -> dict[str, Result]:
        """Return the results in the order of `keys`, or raise `BatchFailed` if any key failed.

        A call with one key raises the error of that key.
        """
        if not self.failed:
            return {key: self.done[key] for key in keys}
        if len(self.failed) == 1 and not self.done:
            raise next(iter(self.failed.values()))
        raise BatchFailed(self.operation, self.done, self.failed)


def _only(outcomes: Sequence[Outcome]) -> Message:
    """Return the reply to a call's only operation, or raise that operation's error."""
    (outcome,) = outcomes
    if isinstance(outcome, DynamoError):
        raise outcome
    if isinstance(outcome, PartlyWritten):
        raise next(iter(outcome.failed.values()))
    return outcome


def _readings(reply: Message) -> list[Reading]:
    """Return the readings in the reply to a get, in the order of the keys."""
    get_reply = cast(GetReply, reply)
    return [Reading(copy.values, copy.context, get_reply.nodes) for copy in get_reply.siblings]


def _written(reply: Message) -> Iterator[Written]:
    """Repeat a put's result endlessly, because all keys of the batch share it."""
    return repeat(Written(cast(PutReply, reply).nodes))


def _time_of(options: PutOptions) -> float:
    return options.written_at or time.time()


def _condition(options: PutOptions) -> Condition:
    if options.if_absent:
        return Condition.ABSENT
    return Condition.NONE if options.if_context is None else Condition.UNCHANGED


def _is_blind(options: PutOptions) -> bool:
    """Return whether a write replaces everything that was written before the call."""
    return options.seen is None and not options.if_absent and not options.written_at


def _unknown_size(key: str) -> int:
    return 0
