"""Fetch a node's Prometheus metrics from its agent, which sends them compressed with gzip.

A node is not trusted, so the time that it may take and the size of its reply are limited.
"""

from __future__ import annotations

import asyncio
import zlib

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.sessions.streams import DialBackStream
from holdfast.control.verbs.streams import PodStreams
from holdfast.system.process import concurrency

TIMEOUT_S = 20.0
GZIPPED_BYTES_MAX = 4 << 20
TEXT_BYTES_MAX = 32 << 20


async def fetch(streams: PodStreams, request: wire.NodeMetricsRequest, identity: Identity) -> bytes:
    """Authorize a request, and return the node's compressed text. Raises ApiError."""
    node_stream = await streams.open_node_metrics(request, identity)
    try:
        async with concurrency.timeout(TIMEOUT_S):
            return await _read(node_stream)
    except TimeoutError:
        message = f'node "{request.node}" did not send its metrics within {TIMEOUT_S:g} s'
        raise ApiError(Reason.TIMEOUT, message) from None
    except ApiError as error:
        # The node's own reason could pass for a redirect, or for a rejection of the credentials.
        raise ApiError(Reason.UNAVAILABLE, error.message) from None
    finally:
        node_stream.finish()


async def _read(node_stream: DialBackStream) -> bytes:
    if (data := await node_stream.read_reply(GZIPPED_BYTES_MAX)) is not None:
        return data
    message = f'the metrics of node "{node_stream.node}" are incomplete or too large'
    raise ApiError(Reason.UNAVAILABLE, message)


async def decompress(gzipped: bytes) -> bytes:
    """Return the text of what `fetch` returned. Raises ApiError."""
    decompressor = zlib.decompressobj(zlib.MAX_WBITS | 16)
    try:
        text = await asyncio.to_thread(decompressor.decompress, gzipped, TEXT_BYTES_MAX)
    except zlib.error:
        text = b""
    if not decompressor.eof:
        raise ApiError(Reason.UNAVAILABLE, "the node's metrics are malformed or too large")
    return text
