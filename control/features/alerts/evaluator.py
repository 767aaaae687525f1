"""Surveys the problems of each audience that has a receiver, and stores what `machine` decides."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.alerts.v1.alerts_pb2 import AlertSpec
from holdfast.api.errors import Reason
from holdfast.api.features.alerts.alerts import ALERTS, RECEIVERS, SILENCES
from holdfast.control.features.alerts import machine
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.timeslice import Slices
from holdfast.system.process.side_work import log_failure
from holdfast.system.text import phrases
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.alerts.context import AlertContext
    from holdfast.control.planning.overview.survey import LastingProblem, ProblemSurveyor

INTERVAL_S_MIN = 1.0
INTERVAL_S = 10.0
INTERVAL_S_MAX = 60.0
"""In a large cluster, the interval grows up to this, to keep surveys at a tenth of the time."""
STALE_S = 300.0
TEXT_BYTES_MAX = 1000
_MORE_STEPS = "# `holdfast why -A` shows all steps."

log = structlog.get_logger()


class AlertEvaluator:
    """Keeps the alerts up to date during one term."""

    def __init__(self, context: AlertContext, surveyor: ProblemSurveyor, term: int) -> None:
        self._context = context
        self._surveyor = surveyor
        self._term = term
        self._monotonic = asyncio.get_running_loop().time
        self._started_at = self._monotonic()
        self._succeeded_at = -math.inf

    @property
    def is_working(self) -> bool:
        """Whether the last evaluation for the administrators is recent, and was stored."""
        return self._monotonic() - self._succeeded_at < STALE_S

    async def run(self) -> None:
        """Evaluate in rounds, and return when neither a receiver nor an alert is left."""
        context = self._context
        while any(map(context.cache.count, (*RECEIVERS, *ALERTS))):
            started_at = self._monotonic()
            await self._round()
            settings = context.settings()
            wanted_s = min(
                INTERVAL_S, settings.fireAfterSeconds / 6, settings.resolveAfterSeconds / 6
            )
            rest_s = min(9 * (self._monotonic() - started_at), 6 * wanted_s, INTERVAL_S_MAX)
            await asyncio.sleep(max(INTERVAL_S_MIN, wanted_s, rest_s))

    async def _round(self) -> None:
        audiences: dict[str, dict[str, str]] = {}
        for entry in self._entries(RECEIVERS):
            if not self._context.is_restored(entry.message):
                receivers = audiences.setdefault(entry.key.namespace, {})
                if not entry.message.spec.heartbeatSeconds:
                    receivers[entry.message.metadata.uid] = entry.key.name
        now = self._context.clock()
        obsolete = [e for e in self._entries(ALERTS) if e.key.namespace not in audiences]
        obsolete += [e for e in self._entries(SILENCES) if e.message.spec.endTime.seconds <= now]
        await self._write(
            [Intent.deletion_of(entry) for entry in obsolete if not entry.is_deleting]
        )
        for audience, receivers in audiences.items():
            is_stored = False
            with log_failure("alerts not evaluated"):
                is_stored = await self._evaluate(audience, receivers)
            if not audience:
                self._succeeded_at = self._monotonic() if is_stored else -math.inf

    async def _evaluate(self, audience: str, receivers: dict[str, str]) -> bool:
        survey, slices, problems = await self._surveyor.survey(audience), Slices(), []
        for problem in survey.problems:
            await slices.pause()
            problems.append(_spec_of(problem))
        cache, now, resource = self._context.cache, self._context.clock(), ALERTS.of(audience)
        own = cache.list(SILENCES.namespaced, audience) if audience else []
        inputs = machine.AlertInputs(
            audience=audience,
            now=int(now),
            watching_since=int(now - (self._monotonic() - self._started_at)),
            problems=problems,
            is_over=survey.is_resolved,
            receivers=receivers,
            silences=[entry.message for entry in (*own, *cache.list(SILENCES.cluster))],
            settings=self._context.settings(),
        )
        entries, intents = {entry.key.name: entry for entry in cache.list(resource, audience)}, []
        for old, new in machine.evaluate([entry.message for entry in entries.values()], inputs):
            await slices.pause()
            if old == new:
                continue
            if old is None:
                intents.append(Intent(IntentVerb.CREATE, resource, audience, "", new))
            elif new is None:
                intents.append(Intent.deletion_of(entries[old.metadata.name]))
            else:
                intents.append(Intent.update_of(entries[old.metadata.name], new))
        return await self._write(intents)

    async def _write(self, intents: Sequence[Intent]) -> bool:
        """Return whether the store takes writes. The next round repeats any that lost a race."""
        if not intents:
            return True
        for error in await self._context.commit(intents, self._term):
            if error.reason not in (Reason.CONFLICT, Reason.NOT_FOUND):
                log.warning("alerts not stored", error=error.message)
                return False
        return True

    def _entries(self, resources: Sequence[str]) -> Iterator[CacheEntry]:
        for resource in resources:
            yield from self._context.cache.list(resource)


def _spec_of(problem: LastingProblem) -> AlertSpec:
    cause = problem.cause
    if problem.summary and problem.summary not in problem.reason:
        cause = f"{problem.summary}: {cause}"
    if problem.affected:
        more = problem.affected_count - len(problem.affected)
        cause = f"{cause.removesuffix('.')}; this affects {', '.join(problem.affected)}" + (
            f" and {more} more" if more else ""
        )
    return AlertSpec(
        key=problem.key,
        resource=problem.subject.resource,
        kind=problem.kind,
        namespace=problem.subject.namespace or None,
        name=problem.subject.name,
        reason=problem.reason,
        cause=phrases.truncate(printable(cause), TEXT_BYTES_MAX),
        step=phrases.truncate(printable(problem.step.text), TEXT_BYTES_MAX),
        command=_commands_of(problem) or None,
    )


def _commands_of(problem: LastingProblem) -> str:
    """Return the first step's commands, and the other steps as comments.

    Someone who pastes the text thus runs neither a step that erases more, nor half a command.
    """
    others = ((f"# Or {step.sentence}:", *step.commands) for step in problem.steps[1:])
    blocks = [problem.step.command, *("\n#   ".join(map(printable, lines)) for lines in others)]
    text = "\n".join(filter(None, blocks))
    while len(text.encode()) > TEXT_BYTES_MAX:
        blocks.pop()
        text = "\n".join((*blocks, _MORE_STEPS))
    return text
