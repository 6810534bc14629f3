"""Shows a node's embedded stream the token of its port."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

import nats.errors

from .. import _owner, _rpc
from ..errors import DeniedError

TIMEOUT = 5.0  # seconds that the stream may take to greet


async def connect(nc: Any, *, servers: list[str], error_cb: Any, **options: Any) -> None:
    """Calls `nc.connect`. If the options have no credentials, it adds the token, and finds it again after a restart."""
    url = ",".join(servers)
    if options["tls"] or options.keys() & {"user", "token", "nkeys_seed", "user_credentials"}:
        await nc.connect(servers=servers, error_cb=error_cb, **options)
        return
    try:
        first = await asyncio.to_thread(_owner.find_for_stream, url, TIMEOUT)
    except TimeoutError:
        raise _rpc.unresponsive("stream", url) from None

    async def on_error(e: Exception) -> None:
        await error_cb(e)
        if first.token and "authorization" in str(e).lower():
            with contextlib.suppress(TimeoutError):  # the next refusal leads here again
                nc.options["token"] = (await asyncio.to_thread(_owner.find_for_stream, first.address, TIMEOUT)).token

    try:
        await nc.connect(servers=first.address.split(","), error_cb=on_error, token=first.token or None, **options)
    except nats.errors.Error as e:
        if "authorization" not in str(e).lower():
            raise
        with contextlib.suppress(Exception):  # versions of nats-py raise different errors for a half-open connection
            await asyncio.wait_for(nc.close(), 1.0)
        raise DeniedError(
            f"the stream at {url} rejected a caller without credentials; run as a user who can read the node's data directory, "
            f"or for your own NATS server connect through that directory: {e}"
        ) from e
