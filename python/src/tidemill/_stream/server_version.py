"""The check of a NATS server's version. internal/net/broker/server_version.go has the same rule, and its reason."""

from __future__ import annotations

from typing import Any

from ..errors import InvalidError

OLDEST = (2, 11, 2)


def version_error(nc: Any, url: str) -> InvalidError | None:
    """Returns an error if the server that `nc` is connected to is too old."""
    v = nc.connected_server_version
    try:
        numbers, prerelease = (v.major, v.minor, v.patch), (v.dev or "").partition("+")[0]
    except ValueError:  # a custom build
        return None
    if numbers > OLDEST or (numbers == OLDEST and not prerelease):
        return None
    version = ".".join(map(str, numbers)) + (f"-{prerelease}" if prerelease else "")
    return InvalidError(
        f"the NATS server at {url} has version {version}, which cannot keep a cluster's records safely "
        f"(Tidemill needs {'.'.join(map(str, OLDEST))} or later: upgrade it, or use a node's own stream)"
    )
