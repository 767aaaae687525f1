"""Go through many large values without having all of them in memory.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, TypeVar

Item = TypeVar("Item")


class LazySequence(Sequence[Item]):
    """A sequence whose items are made from those of another each time that they are read."""

    def __init__(self, sources: Sequence[Any], convert: Callable[[Any], Item]) -> None:
        self._sources = sources
        self._convert = convert

    def __len__(self) -> int:
        return len(self._sources)

    def __iter__(self) -> Iterator[Item]:
        return map(self._convert, self._sources)

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index, slice):
            return LazySequence(self._sources[index], self._convert)
        return self._convert(self._sources[index])


def sized_chunks(
    items: Iterable[Item],
    size_of: Callable[[Item], int],
    bytes_max: int,
    count_max: int = sys.maxsize,
) -> Iterator[list[Item]]:
    """Yield the items in lists, each of which ends with the item that reaches one of the limits."""
    chunk: list[Item] = []
    size = 0
    for item in items:
        chunk.append(item)
        size += size_of(item)
        if size >= bytes_max or len(chunk) >= count_max:
            yield chunk
            chunk, size = [], 0
    if chunk:
        yield chunk
