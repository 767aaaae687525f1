"""A write on its way through those who may change it before it is checked.

As Kubernetes' chain: all see the object with its defaults; when one changed it, those who asked for
it (`reinvocationPolicy: IfNeeded`) see it once more. What comes out is an intent like any other, so
that everything holds for it that holds for what clients send.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

from holdfast.api import codec, kinds
from holdfast.api.admission.request import Request, Tree
from holdfast.api.customs import served
from holdfast.control.registry.admission.asking import is_asked, request_of
from holdfast.control.registry.admission.mutators import Mutator, read
from holdfast.control.registry.drafts import Draft, Situation, overtaken, probe, refused
from holdfast.control.registry.intents import Intent, Verb
from holdfast.control.registry.ownership import applies
from holdfast.control.registry.preparation import Preparation
from holdfast.control.store.commands import Key

Chain = Callable[[Request], Iterable[Mutator]]
ROUNDS = 2
_KEPT = ("managedFields", "resourceVersion", "uid")
"""Of metadata: what the caller said stands, for it says what he means."""


class Changed(NamedTuple):
    """An intent as it is after all had their say. revision: of the object that they saw, 0 = there
    was none: when there is another one, they must be asked again."""

    intent: Intent
    revision: int
    warnings: tuple[str, ...] = ()

    def taken(self, draft: Draft) -> Draft:
        """The draft of the intent; one that is refused for the moment where it is not about the
        object that they saw."""
        resource, _, name = draft.key
        if (0 if draft.base is None else draft.base.revision) != self.revision:
            why = "it kept changing while webhooks were asked"
            draft = refused(draft.key, overtaken(resource, name, why))
            draft.passing, draft.writes = True, (probe(draft.key),)
        draft.warnings += self.warnings
        return draft


class Repeats:
    """Who is asked again in the second round: whoever wants to be, and was asked before somebody
    else changed the object."""

    def __init__(self) -> None:
        self._asked: set[str] = set()
        self.again: set[str] = set()

    def changed(self) -> None:
        """Somebody changed the object."""
        self.again |= self._asked
        self._asked.clear()

    def asked(self, one: str) -> None:
        """This one has seen the object, and wants to see what becomes of it."""
        self._asked.add(one)


class Mutation:
    """One write on its way through the chain. chain: who has a say in it, in order."""

    def __init__(self, chain: Chain, situation: Situation, *, dry_run: bool) -> None:
        self._chain = chain
        self._situation = replace(situation, showing=True)
        self._dry_run = dry_run
        self._repeats = Repeats()
        self._warnings: tuple[str, ...] = ()

    async def run(self, intent: Intent, key: Key) -> Changed:
        """Ask them. Raises ApiError when one refuses, or the write cannot be anyway."""
        sent, revision, seen = intent, 0, None
        for number in range(ROUNDS):
            draft = Preparation(self._situation).draft(intent, key)
            if not number:
                revision = 0 if draft.base is None else draft.base.revision
            if not is_asked(draft):
                break
            if intent.verb is Verb.APPLY:
                kind = served.by_resource(self._situation.view, key.resource)
                intent = applies.decided(intent, key, kind, self._situation)
            request = request_of(draft, intent, self._situation, dry_run=self._dry_run)
            if number and request.new != seen:
                self._repeats.changed()  # the defaults of what was put in
            after = await self._round(request, again=number > 0)
            if after == request.new or after is None:
                break
            intent, seen = _with(intent, after, request), after
        return Changed(sent if seen is None else intent, revision, self._warnings)

    async def _round(self, request: Request, *, again: bool) -> Tree | None:
        for mutator in self._chain(request):
            if again and mutator.id not in self._repeats.again:
                continue
            outcome = await mutator.change(request)
            if outcome is None:
                continue
            self._warnings += outcome.warnings
            if outcome.tree != request.new:
                self._repeats.changed()
                request = replace(request, new=outcome.tree)
            if mutator.repeats:
                self._repeats.asked(mutator.id)
        return request.new


def _with(intent: Intent, tree: Tree, request: Request) -> Intent:
    """The intent with an object that somebody changed."""
    part, message = request.subresource, type(intent.message)()
    if part == "eviction":  # nothing of it is kept
        return intent
    if part == "binding":
        message.CopyFrom(intent.message)
        message.spec.nodeName = str((tree.get("target") or {}).get("name") or "")
    elif part == "scale":
        message, _ = codec.from_json(kinds.part_message(part), tree, strict=False)
    else:
        message = read(request.kind, tree)
    for name in _KEPT:
        message.metadata.ClearField(name)
    kept = type(message.metadata)()
    kept.CopyFrom(intent.message.metadata)
    for field, _ in kept.ListFields():
        if field.name not in _KEPT:
            kept.ClearField(field.name)
    message.metadata.MergeFrom(kept)
    return intent._replace(message=message, sole=False)
