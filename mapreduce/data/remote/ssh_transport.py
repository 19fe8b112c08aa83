"""An SSH connection that checks the server's key before it sends a password or any data."""

from typing import Any

from paramiko import SSHException, Transport

import mapreduce.data.remote.known_hosts as known_hosts

WINDOW_BYTES = 8 << 20
"""The SSH flow-control window. It is larger than one read, so the server need not pause."""


class CheckedTransport(Transport):  # type: ignore[misc]
    """An SSH transport that verifies the host key against `server`'s entries in known_hosts."""

    def __init__(self, server: str, sock: Any, **options: Any) -> None:
        super().__init__(sock, default_window_size=WINDOW_BYTES, **options)
        self._server = server

    def start_client(self, event: Any = None, timeout: float | None = None) -> None:
        keys = list(known_hosts.keys_of(self._server))
        security = self.get_security_options()
        offered = {_kind_of(algorithm) for algorithm in security.key_types}
        trusted = [key for key in keys if not key.is_revoked and key.kind in offered]
        kinds = {key.kind for key in trusted}
        # Ask for known key types first, because a server presents the first type that it has.
        security.key_types = sorted(security.key_types, key=lambda alg: _kind_of(alg) not in kinds)
        super().start_client(event, timeout)

        shown = self.get_remote_server_key()
        same = [key for key in keys if key.base64 == shown.get_base64()]
        if revoked := [key for key in same if key.is_revoked]:
            refusal = f"its key {shown.fingerprint} is revoked in {revoked[0].place}"
        elif trusted and not same:
            refusal = (
                f"its key {shown.fingerprint} differs from that in {trusted[0].place}, so it may "
                f"be another server; if its key has changed, run ssh-keygen -R '{self._server}' "
                "and connect once with sftp"
            )
        elif not same:
            refusal = (
                f"its key is not in {known_hosts.FILES[0]}. If {shown.fingerprint} is the right "
                "fingerprint, run this on each machine that uses the server: mkdir -p ~/.ssh && "
                f"echo '{self._server} {shown.get_name()} {shown.get_base64()}' >> "
                f"{known_hosts.FILES[0]}"
            )
        else:
            return
        self.close()
        raise SSHException(refusal)


def _kind_of(algorithm: str) -> str:
    """Return the key type that a signature algorithm uses."""
    return "ssh-rsa" if algorithm in ("rsa-sha2-256", "rsa-sha2-512") else algorithm
