"""Return the C heap's free memory to the kernel, which glibc does by itself only at the heap's end.

Start-up leaves a few megabytes of holes in the heap, so each long-running program trims it once.
"""

from __future__ import annotations

import asyncio
import ctypes

M_ARENA_MAX = -8
"""The number of glibc's `mallopt` parameter that limits the count of malloc arenas."""
STARTUP_S = 10.0
"""How long a program that is ready still does the work of starting, such as its first sync."""


def use_one_arena() -> None:
    """Make all threads share one malloc arena, because each retains what a burst of work used."""
    if mallopt := getattr(ctypes.CDLL(None), "mallopt", None):
        mallopt(M_ARENA_MAX, 1)


def trim_after_startup() -> None:
    """Release the heap's free pages in `STARTUP_S`. Other C libraries than glibc are left alone."""
    if malloc_trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        asyncio.get_running_loop().call_later(STARTUP_S, malloc_trim, 0)
