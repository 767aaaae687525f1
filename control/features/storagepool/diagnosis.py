"""The health rule of the StoragePool.

Only what stops volumes has no topic, so only that explains the problems of claims and pods. Failed
disks and monitors share one topic, and therefore one alert.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.advice.recovery_steps import RecoveryStep, repair_step, shell_line
from holdfast.api.features.storagepool import describe, disks, disruption, pools, progress
from holdfast.api.features.storagepool.pools import PoolDiskState, PoolPhase
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import replicated
from holdfast.api.objects.storage.replicated import PoolSpace
from holdfast.control.features.storagepool import engine_warnings, space_advice, version_health
from holdfast.control.planning.diagnosis import nodes
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.store.commands import Key
from holdfast.system.text.phrases import list_first, size_text

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDiskStatus, StoragePool
    from holdfast.control.cache import CacheEntry

POOL = Key(*replicated.POOL_KEY)
UNAVAILABLE, FULL, FILE_SERVER_DOWN = "PoolUnavailable", "PoolFull", "FileServerDown"
RESTART_S = 30.0
"""How long a disk or a monitor may take to restart."""
SETTLING_S = 120.0
"""How long the pool may take to recover once a machine is back."""
PREPARING_S = 600.0
"""How long a new disk may take, which includes the installation of Ceph."""
SHOWN_MAX = 5
"""The most disks, and the most nodes, that are reported with one reason."""
_LOG = "journalctl -u holdfast-storaged"
_STATUS = "holdfast storage status"
_PORTS = "TCP ports {} and {} to {}".format(pools.MONITOR_PORT, *pools.DAEMON_PORTS)


def diagnose(
    context: DiagnosisContext, entry: CacheEntry[StoragePool], _pods: object = ()
) -> Diagnosis:
    """Report the pool's problems, the most serious first."""
    if entry.is_deleting:
        return _diagnose_deletion(context, entry.message)
    return _PoolExamination(context, entry.message).run()


def _diagnose_deletion(context: DiagnosisContext, pool: StoragePool) -> Diagnosis:
    names = {item.disk.node for item in pool.status.disks} | {m.node for m in pool.status.monitors}
    steps = [
        RecoveryStep(
            f"if {name} is gone for good, remove it",
            (shell_line("holdfast", "leave", "--dead", name),),
        )
        for name in sorted(names)
        if (node := context.cluster.get("nodes", "", name))
        and not readiness.node_ready(node.message)
    ]
    diagnosis, cause = Diagnosis(), progress.of_deletion(pool)
    diagnosis.report("PoolErasing", cause, state=ProblemState.NOTICE, steps=steps[:SHOWN_MAX])
    return diagnosis


def _storage_step(text: str, *words: str) -> RecoveryStep:
    return RecoveryStep(text, (shell_line("holdfast", "storage", *words),))


class _PoolExamination:
    """Builds one diagnosis."""

    def __init__(self, context: DiagnosisContext, pool: StoragePool) -> None:
        self._context, self._pool, self._status = context, pool, pool.status
        self._copies = progress.data_state(pool)
        self._result = Diagnosis(summary=f"{self._copies}; {describe.space_text(pool)}")
        self._failed = [
            item
            for item in pool.status.disks
            if item.state in disruption.FAILED and not item.removing
        ]
        self._is_settling = any(map(self._is_restarting, disruption.members(pool)))

    def run(self) -> Diagnosis:
        if self._status.phase in disruption.IN_SERVICE:
            self._check_availability()
            self._check_space()
            for item in self._failed[:SHOWN_MAX]:
                self._report_failed_disk(item)
            self._check_monitors()
            self._check_copies()
            self._check_new_disks()
            self._check_growth()
            self._check_daemons()
            version_health.check(self._context, self._pool, self._result)
            self._check_warnings()
        else:
            self._check_creation()
        if self._status.observedGeneration < self._pool.metadata.generation:
            self._result.await_controller()
        return self._result

    def _check_creation(self) -> None:
        if rejected := progress.rejected(self._pool):
            for item in rejected[:SHOWN_MAX]:
                self._result.report(
                    "DiskRejected",
                    progress.disk_state(item),
                    state=ProblemState.FAILED,
                    **self._freeing(item.disk.name, progress.REJECTION_HINT),
                )
            return
        since = self._pool.metadata.creationTimestamp.seconds
        waits = list_first([*dict.fromkeys(progress.of_creation(self._pool))], SHOWN_MAX)
        self._result.report(
            "PoolCreating",
            f"it is being created: {'; '.join(waits)}",
            f"if that takes long, allow {_PORTS} between the nodes, and read their logs",
            _LOG,
            state=self._lasting_after(since, PREPARING_S),
            since=since,
            label="Creating",
        )

    def _check_availability(self) -> None:
        status, since = self._status, self._status.phaseTime.seconds
        if status.phase == PoolPhase.UNAVAILABLE:
            down = {item.disk.node for item in self._failed}
            down.update(node.name for node in status.nodes if not node.bootID)
            hint = f"bring {format_names(sorted(down))} back with the same disks"
            self._result.report(
                UNAVAILABLE,
                f"reads and writes of replicated volumes wait, because {self._copies}",
                hint if down else f"check that the nodes reach each other on {_PORTS}",
                state=self._lasting_after(since, RESTART_S if self._is_settling else 0),
                since=since,
                label="Unavailable",
                steps=self._repairs(*sorted(down or disruption.members(self._pool))),
            )
        elif not status.data.sharedVolumesAvailable and status.data.space != PoolSpace.FULL:
            self._result.report(
                FILE_SERVER_DOWN,
                "ReadWriteMany volumes wait, because their file server is not running",
                "read the log on the nodes that have a monitor",
                _LOG,
                state=self._unless_settling(),
            )

    def _check_space(self) -> None:
        space, reserve = self._status.data.space, self._pool.spec.reservePercent
        if space == PoolSpace.FULL:
            cause = "it is full, so writes to replicated volumes wait; no data is lost"
            cause += space_advice.largest_user(self._context)
            steps = [*space_advice.lower_reserve(self._pool), *self._more_room()]
            self._result.report(FULL, cause, steps=steps, label="Full")
        elif space == PoolSpace.NEARLY_FULL:
            cause = f"writes will wait once it is full: {describe.space_text(self._pool)}"
            cause += space_advice.largest_user(self._context)
            self._warn(
                "space", "PoolNearlyFull", cause, steps=self._more_room(), label="Nearly full"
            )
        elif reserve < pools.RESERVE_PERCENT_DEFAULT:
            text = "raise it when you have cleaned up"
            self._result.report(
                "ReserveLow",
                f"its reserve is only {reserve}%, which leaves little room to recover a full pool",
                state=ProblemState.NOTICE,
                steps=[space_advice.reserve_step(text, pools.RESERVE_PERCENT_DEFAULT)],
            )

    def _more_room(self) -> list[RecoveryStep]:
        return [*space_advice.more_room(self._context, self._pool)]

    def _repairs(self, *names: str) -> list[RecoveryStep]:
        """Return a repair for each of these nodes that runs, unless its disk's fault is known."""
        explained = {item.disk.node for item in self._failed if item.message}
        running = [name for name in names if self._is_ready(name) and name not in explained]
        text = f"start the storage daemon and open {_PORTS}"
        return [repair_step(name, text) for name in running[:SHOWN_MAX]]

    def _freeing(self, name: str, text: str) -> dict[str, Any]:
        """Return the advice to take a disk or node out. Only the user can name a successor."""
        command = disruption.freeing_command(self._pool, name)
        if disruption.needs_successor(self._pool, name):
            return {"hint": text, "command": command}
        return {"steps": [RecoveryStep(text, (command,))]}

    def _report_failed_disk(self, item: PoolDiskStatus) -> None:
        node, cause = item.disk.node, progress.disk_state(item)
        grace_s = SETTLING_S if item.growthBytes else RESTART_S
        fields = self._fault_on(node, item.stateTime.seconds, grace_s) | self._disk_advice(item)
        if item.state == PoolDiskState.LOST and self._is_ready(node):
            fields["state"] = ProblemState.LASTING
        if item is self._failed[0] and self._status.phase != PoolPhase.UNAVAILABLE:
            cause += f"; {self._copies}"
        self._warn("copies", f"Disk{item.state}", cause, label="Degraded", **fields)

    def _disk_advice(self, item: PoolDiskStatus) -> dict[str, Any]:
        name, node = item.disk.name, item.disk.node
        if self._status.phase == PoolPhase.UNAVAILABLE:
            return {"hint": "do not erase it, because it may have the newest copy of some data"}
        if not self._is_ready(node):
            text = f"bring {node} back or, if it is gone for good, rebuild its copies elsewhere"
            return self._freeing(node, text)
        if obstacle := version_health.obstacles(self._pool).get(node):
            return {"hint": obstacle}
        if item.state == PoolDiskState.LOST:
            text = "attach the disk again, or rebuild its copies on an empty one"
            return {"steps": [_storage_step(text, "replace", name)]}
        text = f"read `{_LOG}` on {node}; if the disk is broken, swap it and rebuild its copies"
        return {"steps": [*self._repairs(node), _storage_step(text, "replace", name)]}

    def _check_growth(self) -> None:
        for item in [item for item in self._status.disks if item.growthBytes][:SHOWN_MAX]:
            start = f"{disks.title(item.disk)} has gained {size_text(item.growthBytes)}"
            if item.growthError:
                cause = f"{start}, which counts as used because of an error: {item.growthError}"
                retry = ("systemctl restart holdfast-storaged",)
                step = RecoveryStep("have the storage daemon try again", retry, item.disk.node)
                self._warn("setup", "DiskGrowthFailed", cause, steps=[step])
            else:
                cause = f"{start}, which the pool takes as soon as it can spare the disk briefly"
                self._result.note("DiskGrowing", cause, "keep the other disks' nodes running")

    def _check_monitors(self) -> None:
        monitors, reported = self._status.monitors, {item.disk.node for item in self._failed}
        if not any(monitor.inQuorum for monitor in monitors):
            return
        reported.update(i.disk.node for i in self._status.disks if not i.formatted)
        for monitor in monitors:
            is_leaving = monitor.removing or not disruption.has_disk(self._pool, monitor.node)
            if not (monitor.inQuorum or is_leaving or monitor.node in reported):
                self._warn(
                    "copies",
                    "MonitorDown",
                    f"the monitor on {monitor.node} is down, and volumes stop if another one fails",
                    f"check that {monitor.node} is up, has free space and accepts {_PORTS}",
                    label="Degraded",
                    steps=self._repairs(monitor.node),
                    **self._fault_on(monitor.node, self._status.phaseTime.seconds),
                )

    def _check_copies(self) -> None:
        data, cause = self._status.data, self._copies
        if self._status.phase == PoolPhase.UNAVAILABLE:
            return
        if data.rebuildNeedsSpace:
            self._warn(
                "space", "RebuildNeedsSpace", cause, steps=self._more_room(), origins=(POOL,)
            )
        elif self._failed:
            return
        elif data.degradedPercent and data.rebuilding:
            hint = "keep the other nodes running until that has finished"
            self._warn("copies", "Rebuilding", cause, hint, is_quiet=True)
        elif data.degradedPercent:
            hint = f"make sure that {pools.COPIES} nodes have a disk that is up"
            self._warn("copies", "Degraded", cause, hint, _STATUS, state=self._unless_settling())
        elif waits := format_names(progress.of_removals(self._pool)):
            self._result.note("DataMoving", waits)

    def _check_new_disks(self) -> None:
        for item in progress.rejected(self._pool)[:SHOWN_MAX]:
            advice = self._freeing(item.disk.name, progress.REJECTION_HINT)
            cause, since = progress.disk_state(item), item.stateTime.seconds
            self._warn("setup", "DiskRejected", cause, since=since, **advice)
        new = [item for item in self._status.disks if item.state == PoolDiskState.PREPARING]
        for item in new[:SHOWN_MAX]:
            hint = f"if that takes long, read the log on {item.disk.node}"
            fields = self._fault_on(item.disk.node, item.stateTime.seconds, PREPARING_S)
            self._warn("setup", "DiskPreparing", progress.disk_state(item), hint, _LOG, **fields)

    def _check_daemons(self) -> None:
        failed = {item.disk.node for item in self._failed}
        working = {item.disk.node for item in self._status.disks if item.state == PoolDiskState.UP}
        troubled = [
            node
            for node in self._status.nodes
            if node.problem or (not node.bootID and node.name in working)
        ]
        for node in troubled[:SHOWN_MAX]:
            state = f"reports: {node.problem}" if node.problem else "does not report"
            self._warn(
                "copies" if node.name in failed else "setup",
                "StorageDaemonFailing",
                f"the storage daemon on {node.name} {state}",
                f"read its log on {node.name}",
                _LOG,
                steps=[] if node.problem else self._repairs(node.name),
                **self._fault_on(node.name, 0),
            )

    def _check_warnings(self) -> None:
        for warning in self._status.data.warnings:
            topic, reason, cause, *hint = engine_warnings.translate(warning)
            if reason == "EngineVersionsDiffer" and all(
                n.runningVersion for n in self._status.nodes
            ):
                continue  # `version_health` says more.
            steps = engine_warnings.steps_for(warning, [m.node for m in self._status.monitors])
            # A failed disk or a full pool makes the engine warn about much else.
            is_effect = topic != engine_warnings.DAMAGE and bool(
                self._failed or self._status.data.space == PoolSpace.FULL
            )
            state = ProblemState.NOTICE if is_effect else self._unless_settling()
            self._warn(topic, reason, cause, *([] if steps else hint), state=state, steps=steps)

    def _warn(self, topic: str, *texts: str, **fields: Any) -> None:
        """Report a problem that does not stop volumes. `texts` begins with the reason."""
        if self._status.phase == PoolPhase.UNAVAILABLE:
            fields["origins"] = (POOL,)
        self._result.report(*texts, topic=topic, blocks=False, **fields)

    def _fault_on(self, node: str, since: float, grace_s: float = RESTART_S) -> dict[str, Any]:
        """Return the fields of a fault, which is left to its node if that is down.

        Once the pool should have rebuilt the node's copies and cannot, it needs its own alert.
        """
        data, state = self._status.data, self._lasting_after(since, grace_s)
        is_overdue = 0 < since < self._context.now - pools.REBUILD_AFTER_S - SETTLING_S
        is_own = self._is_ready(node) or (
            is_overdue and data.degradedPercent and not data.rebuilding
        )
        return {
            "state": ProblemState.IN_PROGRESS if self._is_restarting(node) else state,
            "since": since,
            "origins": () if is_own else (Key("nodes", "", node),),
        }

    def _is_ready(self, name: str) -> bool:
        node = self._context.cluster.get("nodes", "", name)
        return node is not None and readiness.node_ready(node.message)

    def _is_restarting(self, name: str) -> bool:
        """Return whether a node is down as planned, or has just come back or got new keys."""
        node = self._context.cluster.get("nodes", "", name)
        if node is not None and readiness.node_ready(node.message):
            ready = readiness.condition(node.message.status.conditions, "Ready")
            since = max(ready.lastTransitionTime.seconds, self._status.keys.stepTime.seconds)
            if self._context.now < since + SETTLING_S:
                return True
        return nodes.is_in_maintenance(self._context, name)

    def _unless_settling(self) -> ProblemState:
        """Return the state of a problem that is normal just after a disk has come or gone."""
        changed_at = max((item.stateTime.seconds for item in self._status.disks), default=0)
        state = self._lasting_after(changed_at, SETTLING_S)
        return ProblemState.IN_PROGRESS if self._is_settling else state

    def _lasting_after(self, since: float, duration_s: float) -> ProblemState:
        has_lasted = self._context.now >= since + duration_s
        return ProblemState.LASTING if has_lasted else ProblemState.IN_PROGRESS
