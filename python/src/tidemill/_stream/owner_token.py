"""Shows a node's embedded stream the token of its port."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

from .. import _owner

TIMEOUT = 5.0  # seconds that the stream may take to greet


async def connect(nc: Any, *, servers: list[str], error_cb: Any, **options: Any) -> None:
    """Calls `nc.connect`. If the options have no credentials, it adds the token, and finds it again after the node has restarted."""
    url = ",".join(servers)
    if options["tls"] or options.keys() & {"user", "token", "nkeys_seed", "user_credentials"}:
        await nc.connect(servers=servers, error_cb=error_cb, **options)
        return
    first = await asyncio.to_thread(_owner.find_for_stream, url, TIMEOUT)

    async def on_error(e: Exception) -> None:
        await error_cb(e)
        if first.token and "authorization" in str(e).lower():
            with contextlib.suppress(TimeoutError):  # the next refusal leads here again
                nc.options["token"] = (await asyncio.to_thread(_owner.find_for_stream, first.address, TIMEOUT)).token

    await nc.connect(servers=first.address.split(","), error_cb=on_error, token=first.token or None, **options)
