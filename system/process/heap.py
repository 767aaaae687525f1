"""Return the C heap's free memory to the kernel, which glibc does by itself only at the heap's end.

Start-up leaves a few megabytes of holes in the heap, so each long-running program trims it then.
Other C libraries than glibc are left alone.
"""

from __future__ import annotations

import asyncio
import ctypes
import mmap
from pathlib import Path

M_ARENA_MAX = -8
"""The number of glibc's `mallopt` parameter that limits the count of malloc arenas."""
STARTUP_S = 10.0
"""How long a program that is ready still does the work of starting, such as its first sync."""
_LIBC = ctypes.CDLL(None)


def use_one_arena() -> None:
    """Make all threads share one malloc arena, because each retains what a burst of work used."""
    if mallopt := getattr(_LIBC, "mallopt", None):
        mallopt(M_ARENA_MAX, 1)


def used_bytes(trim_above_bytes: float) -> int:
    """Return the memory of this process that no file backs, without free pages if it is large."""

    def measure() -> int:
        _, resident, file_backed, *_ = map(int, Path("/proc/self/statm").read_bytes().split())
        return (resident - file_backed) * mmap.PAGESIZE

    if (size := measure()) > trim_above_bytes and hasattr(_LIBC, "malloc_trim"):
        _LIBC.malloc_trim(0)
        return measure()
    return size


def trim_after_startup() -> None:
    """Release the heap's free pages in `STARTUP_S`."""
    trim_later(STARTUP_S)


def trim_later(delay_s: float) -> None:
    """Release the heap's free pages after a delay."""
    if malloc_trim := getattr(_LIBC, "malloc_trim", None):
        asyncio.get_running_loop().call_later(delay_s, malloc_trim, 0)
