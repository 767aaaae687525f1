"""The strategy of Secrets, whose `stringData` is write-only.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy


class CoreSecretStrategy(Strategy):
    """Moves `stringData` into `data`. If both have a key, `stringData` wins, as in Kubernetes."""

    def before_create(self, new: Any, context: RequestContext) -> None:
        super().before_create(new, context)
        _merge_string_data(new)

    def before_update(self, new: Any, old: Any) -> None:
        super().before_update(new, old)
        _merge_string_data(new)


def _merge_string_data(new: Any) -> None:
    """Move the entries of `stringData` into `data`."""
    for key, text in new.stringData.items():
        new.data[key] = text.encode()
    new.ClearField("stringData")


STRATEGIES = {"secrets": CoreSecretStrategy()}
