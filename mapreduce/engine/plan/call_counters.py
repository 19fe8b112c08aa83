"""The counters of `remembered` and `RateLimit`, which describe a run's costs and not its output.

So unlike other counters, they include the sampling for a total order, and exclude cached tasks.
"""

CALLS_MADE = "remembered_calls_made"
ANSWERS_FOUND = "remembered_answers_found"
WAITED_MS = "rate_limit_waited_ms"
CALL_COUNTERS = CALLS_MADE, ANSWERS_FOUND, WAITED_MS
