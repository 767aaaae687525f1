"""Import modules without the dependencies that they name, but that a command seldom uses.

Imports take most of a short command's time. Long-running programs must not use this, because the
deferred import would later block their event loop.
"""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import Any


class _DeferredModule(ModuleType):
    """Stands in for a module, which it imports when an attribute is first read."""

    def __getattr__(self, name: str) -> Any:
        _withdraw(self)
        return getattr(importlib.import_module(self.__name__), name)


@contextlib.contextmanager
def deferring(*names: str) -> Iterator[None]:
    """Give the import statements that run in the block stand-ins for the named modules.

    Modules that are loaded already, and imports after the block, are not affected.
    """
    stand_ins = {name: _DeferredModule(name) for name in names if name not in sys.modules}
    sys.modules.update(stand_ins)
    try:
        yield
    finally:
        for stand_in in stand_ins.values():
            _withdraw(stand_in)


def _withdraw(stand_in: _DeferredModule) -> None:
    if sys.modules.get(stand_in.__name__) is stand_in:
        del sys.modules[stand_in.__name__]
