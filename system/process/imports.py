"""Import the code of a feature at its first use, without blocking the event loop.

A library costs memory in every process that imports it, and a large one takes a tenth of a second
to import. Await `preload` before an import statement in a coroutine, so that the statement finds
the module loaded. `tests/tidy/test_startup_imports.py` lists what each program must not load early.
"""

from __future__ import annotations

import asyncio
import importlib

_loaded: set[str] = set()
"""The modules that are completely loaded. `sys.modules` also has those that are still loading."""


async def preload(module: str) -> None:
    """Import a module in a worker thread. After the first time, this returns without suspending."""
    if module not in _loaded:
        await asyncio.to_thread(importlib.import_module, module)
        _loaded.add(module)
