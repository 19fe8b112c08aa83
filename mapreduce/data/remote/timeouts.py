"""How long we wait for a server."""

CONNECT_S = 30
SILENCE_S = 300
"""A server has failed if it sends nothing for this long while we wait for data."""
