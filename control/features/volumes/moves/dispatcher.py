"""Runs the VolumeMove controller for one leader term, and performs the steps that it has recorded.

Each move has at most one task, for the step in its committed status. The task repeats the step
until it has a result, and reports to the controller. It is cancelled when the status moves on.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes import moves
from holdfast.api.features.volumes.moves import MovePhase, MoveStep
from holdfast.api.rpc.v1.volume_moves_pb2 import VolumeMoveRequest
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.volumes.moves import conversions, targets
from holdfast.control.features.volumes.moves.controller import StepReport, VolumeMoveController
from holdfast.control.features.volumes.moves.conversion_steps import ConversionSteps
from holdfast.control.features.volumes.moves.move_rules import UnmovableError
from holdfast.control.features.volumes.moves.relay import CopyCounters, MoveRelay
from holdfast.control.features.volumes.readers import ReaderPodController
from holdfast.control.informer import Informer
from holdfast.system.process.backoff import backoff_s

if TYPE_CHECKING:
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import MovedVolume, VolumeMove
    from holdfast.control.cache import CacheUpdate
    from holdfast.control.features.volumes.moves.component import MoveDependencies

COPIES_MAX = 2
"""The most copies at once while pods run. A final copy never waits for them."""
PROGRESS_EVERY_S = 2.0
RETRY_S_FIRST, RETRY_S_MAX = 0.1, 5.0
_TRANSIENT = (Reason.UNAVAILABLE, Reason.TIMEOUT, Reason.TOO_MANY_REQUESTS, Reason.CONFLICT)

log = structlog.get_logger()


@dataclass(slots=True)
class _RunningStep:
    move: VolumeMove
    """The move as it was when the step began."""
    counters: CopyCounters


class MoveDispatcher:
    """Carries out all VolumeMoves."""

    def __init__(self, dependencies: MoveDependencies) -> None:
        deps = self._deps = dependencies
        self._relay = MoveRelay(deps.streams)
        self._controller = VolumeMoveController()
        self._term = 0
        controllers = (
            self._controller,
            conversions.MoveHelperController(),
            ReaderPodController(moves.RESOURCE, conversions.needs_mounts),
        )
        self._runner = ControllerRunner(
            deps.cache, deps.registry, controllers, deps.clock, deps.recorder
        )
        self._informer = Informer(deps.cache, [moves.RESOURCE], self._moves_changed)
        self._tasks = asyncio.TaskGroup()
        self._steps = TaskDispatcher[str, _RunningStep](
            self._tasks, self._perform_until_done, contains_errors=True
        )  # by the move's UID
        self._copy_slots = asyncio.Semaphore(COPIES_MAX)

    async def run(self, term: int) -> None:
        """Run until cancelled."""
        self._term = term
        async with self._tasks:
            self._tasks.create_task(self._informer.run())
            self._tasks.create_task(self._runner.run(term))

    def _moves_changed(self, _resource: str, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            move: VolumeMove = update.entry.message
            uid, has_step = move.metadata.uid, update.new is not None and bool(move.status.step)
            if (running := self._steps.get(uid)) is not None:
                if has_step and running.move.status.stepNumber == move.status.stepNumber:
                    continue
                self._steps.stop(uid)
            if has_step:
                self._steps.start(uid, _RunningStep(move, CopyCounters({}, move.status.sentBytes)))

    def _report(self, step: _RunningStep, report: StepReport) -> None:
        meta, counters = step.move.metadata, step.counters
        has_all_sizes = len(counters.sizes) == len(step.move.status.volumes)
        total_bytes = sum(counters.sizes.values()) if has_all_sizes else 0
        report = report._replace(total_bytes=total_bytes, sent_bytes=counters.sent_bytes)
        self._controller.add_report(meta.uid, report)
        self._runner.enqueue(self._controller, [ReconcileKey(meta.namespace, meta.name)])

    async def _perform_until_done(self, step: _RunningStep) -> None:
        """Repeat a step until it succeeds or fails. A cleanup never fails."""
        progress = StepReport(step.move.status.stepNumber)
        for retries in itertools.count():
            try:
                self._report(step, await self._perform(step, progress._replace(is_done=True)))
                return
            except UnmovableError as error:
                problem, is_transient = str(error), False
            except ApiError as error:
                problem, is_transient = error.message, error.reason in _TRANSIENT
            except Exception:
                log.exception("step of a volume move failed", move=step.move.metadata.name)
                problem, is_transient = "internal error", False
            is_done = not is_transient and not moves.is_finished(step.move)
            self._report(step, progress._replace(is_done=is_done, problem=problem))
            if is_done:
                return
            await asyncio.sleep(backoff_s(retries, RETRY_S_FIRST, RETRY_S_MAX))

    async def _perform(self, step: _RunningStep, success: StepReport) -> StepReport:
        """Try a step once, and return its report. Raises ApiError or UnmovableError."""
        deps, move, status = self._deps, step.move, step.move.status
        if move.spec.targetStorageClassName:
            await self._prepare_conversion(move)
        match status.step:
            case MoveStep.PLACE:
                return success._replace(node=await self._choose(move))
            case MoveStep.COPY:
                if self._copy_slots.locked():
                    text = "other moves are copying"
                    self._report(step, StepReport(status.stepNumber, problem=text))
                async with self._copy_slots:
                    started_at = deps.clock()
                    await self._copy(step, is_final=False)
                duration_s = deps.clock() - started_at
                await self._choose(move)
                return success._replace(duration_s=duration_s)
            case MoveStep.FINAL_COPY:
                await self._copy(step, is_final=True)
            case MoveStep.INSTALL if status.targetNode:
                await self._call(move, status.targetNode, VolumeMoveRequest.INSTALL)
            case MoveStep.CLEAN_TARGET if status.targetNode:
                has_moved = status.phase == MovePhase.SUCCEEDED
                action = VolumeMoveRequest.COMMIT if has_moved else VolumeMoveRequest.ABORT
                await self._call(move, status.targetNode, action)
            case MoveStep.CLEAN_SOURCE if not move.spec.targetStorageClassName:
                await self._call(move, status.sourceNode, VolumeMoveRequest.REMOVE_SOURCE)
        return success

    async def _choose(self, move: VolumeMove) -> str:
        if moves.enters_pool(move):
            return ""
        return await targets.choose(self._deps.cache, self._deps.table, self._deps.rng, move)

    def _conversion(self, move: VolumeMove) -> ConversionSteps:
        return ConversionSteps(self._deps.cache, self._deps.registry, self._term, move)

    async def _prepare_conversion(self, move: VolumeMove) -> None:
        """Do the part of a conversion's step that needs no request to a node."""
        conversion = self._conversion(move)
        if not moves.is_finished(move):
            await conversion.check_admission()
        match move.status.step:
            case MoveStep.PLACE if moves.enters_pool(move):
                await conversion.provision()
            case MoveStep.INSTALL:
                await conversion.wait_until_unmounted()
            case MoveStep.CLEAN_TARGET:
                await conversion.disown_fields()
                await conversion.wait_until_unmounted()
            case MoveStep.CLEAN_SOURCE:
                await conversion.wait_until_reclaimed()

    async def _call(
        self, move: VolumeMove, node: str, action: VolumeMoveRequest.Action.ValueType
    ) -> None:
        for volume in move.status.volumes:
            name = volume.targetVolumeName or volume.volumeName
            request = VolumeMoveRequest(action=action, move_uid=move.metadata.uid, volume=name)
            await self._relay.call(node, request)

    async def _copy(self, step: _RunningStep, *, is_final: bool) -> None:
        status = step.move.status

        async def report_progress() -> None:
            while True:
                await asyncio.sleep(PROGRESS_EVERY_S)
                self._report(step, StepReport(status.stepNumber))

        reporting = asyncio.create_task(report_progress())
        try:
            for volume in status.volumes:
                if volume.targetVolumeName:
                    await self._convert(step, volume, is_final=is_final)
                    continue
                request = VolumeMoveRequest(
                    move_uid=step.move.metadata.uid, volume=volume.volumeName, final=is_final
                )
                await self._relay.copy(status.sourceNode, status.targetNode, request, step.counters)
        finally:
            reporting.cancel()

    async def _convert(self, step: _RunningStep, volume: MovedVolume, *, is_final: bool) -> None:
        conversion = self._conversion(step.move)
        sender, receiver = await conversion.mount(volume, is_final=is_final)
        mount = conversion.mount_of(volume)
        try:
            await self._relay.transfer(sender, receiver, step.counters)
        except ApiError as error:
            if error.reason is Reason.NOT_FOUND or conversion.mount_of(volume) != mount:
                raise ApiError(Reason.UNAVAILABLE, error.message) from None  # Its pod has ended.
            raise
