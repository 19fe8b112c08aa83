"""The pipelines as a job file: `mapreduce run jobs.py --module NAME.py --set pipeline=NAME ...`.

`depot_sites` is missing, because a job file can't contain a loop of actions.
"""

import importlib

from mapreduce import Dataset, Job


def job(pipeline: str, customers: str = ""):
    user = importlib.import_module(pipeline)
    items = Dataset.read()
    match pipeline:
        case "clean_customers":
            return items.map(user.normalize).filter(user.has_valid_email)
        case "click_sessions":
            return items.map(user.user_and_view).map_groups(user.sessions)
        case "country_revenue":
            countries = Dataset.read(customers).select("customer_id", "country")
            paid = items.filter(user.is_settled).join(countries, on="customer_id")
            return paid.aggregate(["country", "method"], payments="count", cents=("cents", "sum"))
        case "daily_visitors":
            return items.map(user.visit).filter(lambda pair: pair is not None).distinct()
        case "error_report":
            requests = items.map(user.parse).filter(lambda request: request is not None)
            totals = {"requests": "count", "errors": ("failed", "sum"), "bytes": ("size", "sum")}
            return requests.aggregate(["section", "hour"], **totals)
        case "order_lines":
            return items.filter(user.is_active).flat_map(user.flatten)
        case "payment_ledger":
            return items.sort(user.ledger_order)
        case "search_index":
            code = {"mapper": user.postings, "reducer": user.index_entry}
            return Job("index", **code, input_format="whole", reducers="auto")
        case "zone_fares":
            trips = items.filter("passengers > 0 and meters >= $m", values={"m": user.MIN_METERS})
            return trips.with_columns({"paid": "fare_cents + tip_cents"}).aggregate(
                user.KEYS, trips="count", cents=("paid", "sum"), max_meters=("meters", "max")
            )
    raise ValueError(f"{pipeline} can't run as a job file")
