"""Timeouts for remote file servers."""

CONNECT_S = 30
SILENCE_S = 300
"""A server has failed if it sends nothing for this long while we wait for data."""
RETRY_AFTER_S = 300
"""The maximum total time that one HTTP request waits because of `Retry-After` responses."""
