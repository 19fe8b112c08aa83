"""Analyses the logs of a web server: requests, errors and bytes of each page by hour.

    mapreduce run examples/log_analysis.py 'logs/*' -o out/ --set reducers=2

Input: lines in the Common Log Format (Apache, nginx and others), optionally compressed. Output:
JSON lines, one for each page and hour of the server's clock:

    {"page": "/index.html", "hour": "2000-10-10T13", "requests": 2, "errors": 0, "bytes": 4652}

The mappers also write two named outputs: `failures`, JSON lines with each request that the server
could not answer (status 500 or more), and `bad`, the invalid lines with their file and position.
Counters show the number of requests by kind of status.
"""

import functools
import re
from datetime import datetime

from mapreduce import Job, Mapper, Reducer

request = re.compile(
    r'(?P<host>\S+) \S+ \S+ \[(?P<time>[^\]]+)\] "\S+ (?P<page>[^ ?"]+)[^"]*"'
    r" (?P<status>\d{3}) (?P<bytes>\d+|-)"
).match


class Requests(Mapper):
    def map(self, key, value):
        try:
            fields = request(value).groupdict()
            moment = datetime.strptime(fields["time"], "%d/%b/%Y:%H:%M:%S %z")
        except (AttributeError, ValueError):  # no match, or no such date
            self.context.emit(f"{self.context.input}:{key}", value, to="bad")
            return
        status = int(fields["status"])
        self.context.count(f"status {status // 100}xx")
        if status >= 500:
            self.context.emit(fields["page"], fields, to="failures")
        size = 0 if fields["bytes"] == "-" else int(fields["bytes"])
        yield (fields["page"], f"{moment:%Y-%m-%dT%H}"), (1, int(status >= 400), size)


def added(left, right):
    return tuple(map(sum, zip(left, right)))


class PageHour(Reducer):
    def reduce(self, key, values):
        page, hour = key
        requests, errors, size = functools.reduce(added, values)
        row = {"page": page, "hour": hour, "requests": requests, "errors": errors, "bytes": size}
        yield key, row


def job(reducers: int = 1) -> Job:
    return Job(
        "log-analysis",
        mapper=Requests,
        combiner=added,
        reducer=PageHour,
        reducers=reducers,
        input_format="text:errors=replace",
        output_format="jsonlines:keys=no",
        outputs={"bad": "text", "failures": "jsonlines:keys=no"},
    )
