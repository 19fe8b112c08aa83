"""A master and workers that exchange JSON messages over sockets: docs/origins/json-protocol.md."""
