"""The metrics of a worker for Prometheus, from `TaskServer.status`."""

from dynamo.net.server.exporter import Metric

METRICS = (
    Metric(
        "gauge",
        "mapreduce_worker_info",
        "The name of the worker and of its store node; always 1.",
        lambda s: {(s["name"], s["node"]): 1},
        "worker node",
    ),
    Metric(
        "gauge",
        "mapreduce_worker_slots",
        "Tasks that this worker can run at the same time.",
        lambda s: s["slots"],
    ),
    Metric(
        "gauge",
        "mapreduce_worker_tasks",
        "Tasks that this worker has; those above its slots wait for one.",
        lambda s: s["tasks"],
    ),
    Metric(
        "gauge",
        "mapreduce_worker_results_unconfirmed",
        "Ended attempts whose results are not known to be in a master's journal.",
        lambda s: s["unconfirmed"],
    ),
    Metric(
        "gauge",
        "mapreduce_worker_has_master",
        "1 if the leading master has accepted the last report.",
        lambda s: s["has_master"],
    ),
)
