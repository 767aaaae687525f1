"""What the registry reports to its observers after each commit: the writes, and who made them.

The cache's subscribers see every change, but not its author. An observer is called on the write
path, so it should look at `ObservedCommit.caller` first and leave slow work for later.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.meta.v1.meta_pb2 import PartialObjectMetadata
from holdfast.control.registry.drafts import IMPOSSIBLE_REVISION, Draft, RegistryView
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store.commands import ABSENT, StoreWrite, StoreWriteOutcome

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.registry.commit_request import WriteBatch
    from holdfast.control.registry.outcomes import WriteOutcome


class ObservedCommit(NamedTuple):
    """One commit of the storage engine that the registry submitted. It is never a dry run."""

    request: WriteBatch
    positions: Sequence[int]
    """For each draft, the position of its intent in the request."""
    drafts: Sequence[Draft]
    outcomes: Sequence[WriteOutcome] | None
    """None if the request was cancelled while the commit was in flight. It may still be applied."""
    floor: int
    """The store's revision before the commit. Outcomes up to it are those of a repeated request."""

    @property
    def caller(self) -> Identity:
        """Who made the request. If several nodes share the commit, it is one of them."""
        return self.request.context.caller

    def writes(self) -> Iterator[tuple[Intent, Draft, int]]:
        """Yield the intent, the draft and the revision of each write that changed an object.

        `draft.base` is the old object, or None. `draft.data` is the new one, or b"" if it was
        removed. Without `outcomes`, a write counts if the cache shows its effect by now.
        """
        intents = self.request.intents
        for index, draft in enumerate(self.drafts):
            if draft.result is not None or (draft.base is None and not draft.data):
                continue
            if self.outcomes is None:
                revision = self._cached_revision(draft)
            else:
                outcome = self.outcomes[index]
                revision = outcome.revision if isinstance(outcome, StoreWriteOutcome) else 0
            if revision > self.floor:
                yield intents[self.positions[index]], draft, revision

    def _cached_revision(self, draft: Draft) -> int:
        """Return 0 if the draft was not applied. The revision of a removal is a lower bound."""
        entry = self.request.context.view.get(*draft.key)
        if entry is None:
            return 0 if draft.data else self.floor + 1
        return entry.revision if entry.data == draft.data else 0


CommitObserver = Callable[[ObservedCommit], None]
"""Called in the task that made the request, after the cache has applied the commit.

It must not await. If it raises, the error is logged and the write succeeds.
"""


def describe_prepared(
    writes: Sequence[StoreWrite], subresource: str, view: RegistryView
) -> tuple[list[Intent], list[Draft]]:
    """Rebuild the intents and drafts of an API worker's writes, before they are committed.

    Only the intent of a new pod has a message, with just the metadata.
    """
    intents, drafts = [], []
    for write in writes:
        key, value, expect = write
        verb, base, message = IntentVerb.CREATE, None, None
        if expect != ABSENT:
            verb = IntentVerb.UPDATE
            base = None if expect == IMPOSSIBLE_REVISION else view.get(*key)
        elif key.resource == "pods" and value:
            message = PartialObjectMetadata.FromString(value)
        intents.append(Intent(verb, *key, message, subresource))
        drafts.append(Draft(key, (write,), value or b"", base))
    return intents, drafts
