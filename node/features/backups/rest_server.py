"""Serves restic's REST protocol on loopback for one task, and passes the requests to the leader.

The leader decides what the task may read and write. It also locks the repository, so restic's own
locks are discarded here.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import secrets
from collections.abc import AsyncIterator

import orjson
from aiohttp import web

from holdfast.api.features.backups.restic import framing
from holdfast.api.rpc.v1.repository_relay_pb2 import RepositoryRequest
from holdfast.node.volumedata.context import TaskRelay

_LISTING = "application/vnd.x.restic.rest.v2"


@contextlib.asynccontextmanager
async def serving(link: TaskRelay) -> AsyncIterator[str]:
    """Provide a URL for restic. It has a password, because pods can share the node's network."""
    login, turn = f"task:{secrets.token_hex(16)}", asyncio.Lock()
    expected = b"Basic " + base64.b64encode(login.encode())

    async def handle(request: web.BaseRequest) -> web.Response:
        given = request.headers.get("Authorization", "").encode(errors="replace")
        if not secrets.compare_digest(given, expected):
            return web.Response(status=401)
        if request.path.startswith("/locks/"):
            return web.Response(body=b"[]", content_type=_LISTING)
        async with turn:  # Only one pack is in memory.
            try:
                return await _forward(link, request)
            except ConnectionError:  # restic was interrupted.
                return web.Response(status=400)

    runner = web.ServerRunner(web.Server(handle, access_log=None), shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"rest:http://{login}@127.0.0.1:{runner.addresses[0][1]}/"
    finally:
        await runner.cleanup()


async def _forward(link: TaskRelay, request: web.BaseRequest) -> web.Response:
    directory, slash, name = request.path[1:].partition("/")
    message = RepositoryRequest(directory=directory, name=name)
    if request.method == "POST":
        if not 0 < (request.content_length or 0) <= framing.MESSAGE_BYTES_MAX:
            return web.Response(status=413)
        message.verb, message.data = RepositoryRequest.SAVE, await request.content.read()
    elif request.method not in ("GET", "HEAD"):
        return web.Response(status=403)
    elif slash and not name:
        message.verb = RepositoryRequest.LIST
        sizes = (await link.call(message)).sizes
        listing = [{"name": name, "size": size} for name, size in sizes.items()]
        return web.Response(body=orjson.dumps(listing), content_type=_LISTING)
    else:
        wanted = request.http_range
        message.verb, message.offset = RepositoryRequest.LOAD, wanted.start or 0
        message.length = wanted.stop - message.offset if wanted.stop else 0
    reply = await link.call(message)
    return web.Response(status=404 if reply.not_found else 200, body=reply.data)
