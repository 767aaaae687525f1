"""The state of one `Registry.commit` call, which may take several commits of the storage engine.

An intent is one requested write. Its position is its index in the call's list of intents.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from holdfast.api.errors import ApiError
from holdfast.control.registry.admission.conversion import ConvertedWrites
from holdfast.control.registry.admission.mutation import MutatedIntent
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.intents import Intent
from holdfast.control.store.commands import Key


@dataclass(slots=True)
class WriteBatch:
    """The arguments of one `Registry.commit` call, and the results of mutating admission."""

    intents: Sequence[Intent]
    keys: Sequence[Key]
    """The key of each intent."""
    context: RequestContext
    term: int
    """The leader term in which the writes must be committed, or 0 for any."""
    id: bytes
    """The request id by which a retry is recognized, or b"" for none."""
    dry_run: bool
    atomic: bool
    """Whether all intents must succeed or fail together."""
    ignores_quotas: bool = False
    """Whether a dry run leaves out the ResourceQuotas."""
    mutated: Mapping[int, MutatedIntent | ApiError] = field(default_factory=dict)
    """The mutated intents of the current attempt, or the errors of denied ones, by position."""

    def with_conversions(self, converted: ConvertedWrites) -> WriteBatch:
        """Return this batch with its objects converted to their storage versions."""
        if not converted.intents and not converted.entries:
            return self
        intents = [
            converted.intents.get(position, intent) for position, intent in enumerate(self.intents)
        ]
        context = replace(self.context, converted=converted.entries)
        return replace(self, intents=intents, context=context)

    def intents_at(self, positions: Sequence[int]) -> list[Intent]:
        """Return the intents at `positions`, as mutating admission left them."""
        intents = [self.intents[position] for position in positions]
        if not self.mutated:
            return intents
        for index, position in enumerate(positions):
            mutated = self.mutated.get(position)
            if isinstance(mutated, MutatedIntent):
                intents[index] = mutated.intent
        return intents
