"""Assemble the document of a list, either at once or as a stream that holds only a few items."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.control.offload import LARGE_BYTES, run_offloaded
from holdfast.control.rest import documents
from holdfast.control.rest.negotiation import MediaEncoding
from holdfast.control.sequences import sized_chunks
from holdfast.control.timeslice import SERVING_SLICE_S, Slices

STREAMED_BYTES_MIN = 1 << 20
"""The stored size from which a list is streamed. A later error then only cuts the response off."""
CHUNK_BYTES = 64 << 10
"""The stored size of the objects that are written together."""
KEPT_BYTES_MAX = 32 << 20
"""A protobuf list begins with its length. Items beyond this size are therefore encoded twice."""

ConvertObjects = Callable[[Sequence[bytes]], Awaitable[Sequence[bytes]]]


@dataclass(frozen=True, slots=True)
class ListEncoder:
    """The encoder of one response."""

    kind: Kind
    head: dict[str, Any]
    """The result of `documents.list_head`."""
    key: str
    """The field that holds the items."""
    encode: Callable[[bytes], bytes]
    """Returns an object as compact JSON or as protobuf. For a large one, it runs in a thread."""
    encoding: MediaEncoding
    is_pretty: bool

    def document(self, items: list[bytes]) -> list[bytes]:
        """Return the pieces of the list that has these items of `chunks`."""
        if self.encoding is MediaEncoding.PROTOBUF:
            return documents.protobuf_list(self.kind, self.head, items)
        return documents.list_chunks(
            self.head, self.key, items, self.encoding, pretty=self.is_pretty
        )

    async def chunks(self, objects: Iterable[bytes]) -> AsyncGenerator[list[bytes], None]:
        """Yield the objects as items of the list, a few at a time. Other tasks run meanwhile."""
        slices, encode = Slices(SERVING_SLICE_S), self._item_encoder()
        for chunk in sized_chunks(objects, len, CHUNK_BYTES):
            items = []
            for data in chunk:
                is_large = len(data) > LARGE_BYTES
                items.append(
                    await run_offloaded(len(data), encode, data) if is_large else encode(data)
                )
                await slices.pause()
            yield items

    def stream(
        self, objects: Sequence[bytes], convert: ConvertObjects
    ) -> AsyncGenerator[bytes, None]:
        """Yield the parts of a list that is not empty. `convert` calls a conversion webhook."""
        if self.encoding is MediaEncoding.PROTOBUF:
            return self._stream_protobuf(objects)
        return self._stream_text(objects, convert)

    def _item_encoder(self) -> Callable[[bytes], bytes]:
        if self.encoding is MediaEncoding.PROTOBUF:
            return lambda data: documents.protobuf_item(self.encode(data))
        if self.is_pretty or self.encoding is MediaEncoding.YAML:
            return lambda data: documents.indent_list_item(self.encoding, self.encode(data))
        return self.encode

    async def _stream_text(
        self, objects: Sequence[bytes], convert: ConvertObjects
    ) -> AsyncGenerator[bytes, None]:
        *opening, _, closing = self.document([b""])
        before, separator = b"".join(opening), b"" if self.encoding is MediaEncoding.YAML else b","
        has_webhook = isinstance(self.kind, CustomKind) and self.kind.webhook
        for batch in sized_chunks(objects, len, STREAMED_BYTES_MIN) if has_webhook else [objects]:
            async with aclosing(self.chunks(await convert(batch))) as chunks:
                async for items in chunks:
                    yield before + separator.join(items)
                    before = separator
        yield closing

    async def _stream_protobuf(self, objects: Sequence[bytes]) -> AsyncGenerator[bytes, None]:
        kept, kept_count, size = [], 0, 0
        async for items in self.chunks(objects):
            size += sum(map(len, items))
            if size <= KEPT_BYTES_MAX:
                kept.append(b"".join(items))
                kept_count += len(items)
        yield b"".join(documents.protobuf_list(self.kind, self.head, [], size))
        while kept:
            yield kept.pop(0)
        async with aclosing(self.chunks(objects[kept_count:])) as chunks:
            async for items in chunks:
                yield b"".join(items)
