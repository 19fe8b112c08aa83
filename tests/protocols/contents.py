"""The contents of each protocol in `dynamo.release`, and the structs outside all protocols."""

import inspect

from dynamo import users
from dynamo.cli.cluster.restart.hosts import Inventory
from dynamo.cli.jobs.job_creation import Arguments
from dynamo.disk import record
from dynamo.files import listing, manifest
from dynamo.files.catalog import folders, jobs, leases, trash
from dynamo.net import wire
from dynamo.net.server import permissions
from dynamo.net.server.node_server import NodeService
from dynamo.net.transport import events
from dynamo.protocol import messages
from dynamo.protocol.replica import trees
from dynamo.values import hashtree, ring
from dynamo.values.versions import Dot, Siblings, Version
from mapreduce.cluster import history
from mapreduce.cluster.consensus import raft, raft_transport
from mapreduce.cluster.description import Description
from mapreduce.cluster.master import server
from mapreduce.cluster.master.calls.client_service import ClientService
from mapreduce.cluster.master.calls.replacement import Replaced
from mapreduce.cluster.master.job_table import JobQuery
from mapreduce.cluster.master.stored import journal, saved_subjobs
from mapreduce.cluster.messages import Report, ReportReply
from mapreduce.data.inputs import uploads
from mapreduce.data.outputs import Part, commit_locking, keys_commit, updates
from mapreduce.data.slices import Split
from mapreduce.dataset.csv_types.source_types import SourceTypes
from mapreduce.engine.plan import provenance
from mapreduce.engine.runs import listings
from mapreduce.engine.runs.subjob import WholeSubjob
from mapreduce.features.outcomes import FullResult
from mapreduce.features.report.reporter import FullSubjobResult
from mapreduce.features.report.summary import Summary
from mapreduce.features.reuse import lookup, totals
from mapreduce.features.reuse.cluster import entries, eviction
from mapreduce.values.portable_hash import portable_hash
from tests.protocols.schemas import Describer

FIXED = {
    manifest.Extent,  # the version of a file is a hash of its extents
    manifest.Chunk,
    record.Copy,  # outlines are read as tuples
}
"""Structs that must not gain a field, even though they would still decode."""

MESSAGES = messages.Message.__args__
"""All requests and replies of the store."""
REPLIES_TO_CLIENTS = {
    *(getattr(messages, f"{request.__name__}Reply", None) for request in permissions.ROLES),
    *(messages.ClusterReply, messages.RoundReply, messages.ErrorReply, messages.Progress),
}
OF_CLIENTS = [one for one in MESSAGES if one in permissions.ROLES or one in REPLIES_TO_CLIENTS]
"""The messages of the client protocol. A node accepts other requests only from cluster members."""

CALLS_OF_SERVERS = {"call_for", "describe", "relay", "report"}
"""The `MasterService` methods that only other servers call."""

KEYS = ("", "colour", "/books/größe", "piece:{route}:1")
SHUFFLED = (*KEYS, b"\x00\xff", 0, -1, 1 << 70, 2.5, True, None, ("a", (1, 2.0)))


def client(schema):
    schema.add("zerorpc event", events.Event)
    schema.add("frame", wire.Frame)
    for message in OF_CLIENTS:
        schema.add(f"message {message.__struct_config__.tag}", message)
    for name, method in _public(NodeService):
        schema.add_call(f"call {name}", method)
    schema.add("stored file", manifest.Manifest)
    schema.add("stored deleted file", trash.Deleted)
    schema.add("stored lease", leases.Holder)
    schema.add("stored rules of folders", dict[str, folders.Rule])
    schema.add("stored people", list[users.Person])
    schema.add("summary of a file in a listing", listing.Summary)
    schema.add("what the collector reads of a job", jobs._Record)
    schema.add("what the collector reads of the cache", jobs._Cached)
    for key in KEYS:
        schema.add_sample(f"position of {key!r} on the ring", ring.position(key))


def node(schema):
    for message in MESSAGES:
        if message not in OF_CLIENTS:
            schema.add(f"message {message.__struct_config__.tag}", message)
    schema.add("record of a copy", record.Copy)
    copy = Siblings({"n1": 2}, (Version(Dot("n1", 2), b"green", 1.5),))
    schema.add_sample("bytes of a record", record.of_siblings(copy))
    schema.add_sample("digest of a copy", trees.digest_of(copy))
    schema.add_sample("hash of a segment", hashtree.hash_of([(b"key", b"digest")]))
    for key in KEYS:
        schema.add_sample(f"segment of {key!r}", hashtree.segment_of(key))


def job(schema):
    schema.add("zerorpc event", events.Event)
    for name in sorted(" ".join(server.CALLS_OF_USERS.values()).split()):
        schema.add_call(f"call {name}", getattr(ClientService, name))
    for name, method in _public(server.MasterService):
        if name not in CALLS_OF_SERVERS:
            schema.add_call(f"call {name}", method)
    schema.add("what a host tells `mapreduce restart`", Inventory)
    schema.add("query of list_jobs", JobQuery)
    schema.add("usage of the cache", eviction.Usage)
    schema.add("stored arguments of a command", Arguments)
    schema.add("stored task of the history", history.PastTask)
    schema.add("stored list of uploaded files", dict[str, str | uploads.ListedFile])
    schema.add("stored summary of an output", Summary)
    schema.add("inline output", list[Part])
    schema.add("stored update of a table", commit_locking.Begun)
    schema.add("stored update of a table, with its log of appends", updates.BegunUpdate)
    schema.add("stored types of a pipeline's inputs", dict[int, SourceTypes])
    schema.add("stored listings", listings.Listed)
    schema.add("what readers of pickles read of a summary", provenance._Summary)
    schema.add("what readers of pickles read of a job", provenance._Record)


def worker(schema):
    for name in sorted(CALLS_OF_SERVERS):
        schema.add_call(f"call {name}", getattr(server.MasterService, name))
    schema.add("description for a worker that joins", Description)
    schema.add("report", Report)
    schema.add("reply to a report", ReportReply)
    schema.add("Raft's message", raft_transport._Message)
    # pysyncobj numbers the commands by their names, and pickles the attributes.
    for name, method in _public(raft.Replicated):
        if not name.endswith("_v0"):
            schema.add_call(f"Raft's command {name}", method)
    schema.add_sample("Raft's state", sorted(n for n in vars(raft.Replicated()) if n[0] != "_"))
    schema.add("stored journal", journal._entries.type)
    schema.add("stored replacement of a job", Replaced)
    schema.add("stored flags of a run", saved_subjobs.RunFlags)
    schema.add("stored progress of a keys output", keys_commit.Progress)
    schema.add("stored splits", list[Split])
    schema.add("stored reused step", WholeSubjob[FullResult])
    schema.add("stored result of a step", FullSubjobResult)
    schema.add("cached entry", entries.CacheEntry)
    schema.add("cached use", entries.Use)
    schema.add("cached last run", lookup.LastRun)
    schema.add("cached step", lookup.Record)
    schema.add("cached paths", totals.Paths)
    for key in SHUFFLED:
        schema.add_sample(f"hash of the key {key!r}", portable_hash(key))


def described():
    """Return a mapping from each protocol's name to its `Describer`."""
    found = {}
    for protocol in client, node, job, worker:
        schema = found[protocol.__name__] = Describer(FIXED, MESSAGES)
        protocol(schema)
    return found


def _public(cls):
    own = vars(cls).items()
    return [(name, one) for name, one in own if inspect.isfunction(one) and name[0] != "_"]


IN_NO_PROTOCOL = {
    "they stay in one process": """
        dynamo.disk.record.VersionView dynamo.options dynamo.protocol.replica.acknowledgements
        dynamo.protocol.replica.replica.StagedWrite dynamo.protocol.replica.trees._StagedEntry
        dynamo.simulation.network dynamo.store mapreduce.engine.plan.plan
        mapreduce.jsonwire.actions mapreduce.runners.cluster.input_copies.Copy
        mapreduce.runners.cluster.transfers.Upload mapreduce.engine.runs.subjob.TaskLayout
        mapreduce.engine.scheduling.events mapreduce.engine.scheduling.policy
        mapreduce.engine.scheduling.status.JobStatus
        mapreduce.engine.scheduling.status.RunningAttempt
        mapreduce.engine.scheduling.status.TaskStatus mapreduce.cluster.master.job_table._Entry
        mapreduce.engine.usercode.executables.fields mapreduce.data.outputs.keys_commit._Frame""",
    "they travel between the processes of one installation": """
        mapreduce.executor.messages mapreduce.executor.templates.messages
        mapreduce.engine.usercode.kept mapreduce.data.outputs.parts.PickledOutput
        mapreduce.engine.processes.worker_limits dynamo.cli.cluster.survey""",
    "they are in local files, which every later release must be able to read": """
        dynamo.backup.format dynamo.backup.lock dynamo.disk.ledger dynamo.keyfiles
        dynamo.cli.cluster.known_folders dynamo.cli.ui.identity
        dynamo.protocol.replica.tombstones mapreduce.cluster.consensus.raftfile
        mapreduce.cluster.launch.cluster_processes mapreduce.cluster.launch.processes""",
    "they belong to the separate cluster that speaks JSON": "mapreduce.jsonwire.messages",
}
"""The modules and classes whose structs belong to no protocol, grouped by the reason.

A struct that is part of a protocol need not be listed here.
"""
