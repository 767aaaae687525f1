"""Inject the faults of a chaos plan into real machines, and always undo them.

A round is one fault or two overlapping ones, and `round` returns when all affected machines have
recovered. A started fault is undone even if the run is cancelled. If this program cannot undo it, a
timer on the machine does. `Site` is the parsed Ansible inventory.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

from holdfast.system.process.concurrency import shield
from tests.chaos import remote
from tests.chaos.evidence import InjectedFault
from tests.chaos.fault_scripts import LATE_S, build_scripts
from tests.chaos.faults import GATEWAY, Fault, Kind
from tests.chaos.inventory import Host, Site
from tests.chaos.plan import PlannedFault, Round

POWER_S = 120.0
"""How long a command that powers a machine off or on may take."""
BACK_S = 300.0
"""How long a machine may take to recover."""
POLL_S = 0.3
_READ_BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


class FaultInjector:
    """The fault injector. `addresses` has each machine's IP address.

    `report` is a callback that receives each fault's record when the fault starts. The record is
    updated later.
    """

    def __init__(
        self, site: Site, addresses: Mapping[str, str], now: Callable[[], float],
        report: Callable[[InjectedFault], None],
    ) -> None:  # fmt: skip
        self._site, self._addresses, self._now, self._report = site, addresses, now, report
        self._count = 0
        self._rebooting: set[str] = set()  # the machines that go down in this round

    async def round(self, round_: Round) -> None:
        """Run a round. Raises RemoteError if injection fails or a machine does not recover."""
        faults = (
            planned.fault
            for planned in round_.planned
            if planned.fault.kind in (Kind.POWER, Kind.REBOOT)
        )
        self._rebooting = {name for fault in faults for name in fault.machines}
        first = self._count + 1
        self._count += len(round_.planned)
        injections = [
            self._inject(planned, number) for number, planned in enumerate(round_.planned, first)
        ]
        for error in await asyncio.gather(*injections, return_exceptions=True):
            if error is not None:
                raise error

    async def _inject(self, planned: PlannedFault, number: int) -> None:
        """Inject one planned fault, hold it, undo it, and wait for recovery."""
        await asyncio.sleep(planned.after_s)
        injected = InjectedFault(planned.fault, self._now())
        boot_ids = await self._read_boot_ids(planned.fault)
        self._report(injected)
        try:
            await self._begin(planned, number)
            if planned.fault.kind == Kind.CUT:
                injected.cut_s = self._now()
            await asyncio.sleep(planned.hold_s)
        finally:
            injected.undone_s = self._now()
            await self._undo(planned, number)
        for name in planned.fault.machines:
            await self._wait_for_boot(self._site.hosts[name], boot_ids.get(name, ""))
        injected.back_s = self._now()

    async def _begin(self, planned: PlannedFault, number: int) -> None:
        host = self._site.hosts[planned.fault.machines[0]]
        if planned.fault.kind == Kind.POWER and host.power_off:
            await _run_locally(host, host.power_off)
            return
        scripts = build_scripts(planned.fault, planned.hold_s, number, self._addresses)
        await asyncio.gather(
            *(self._begin_on(name, script.begin) for name, script in scripts.items())
        )

    async def _begin_on(self, name: str, text: str) -> None:
        """Run the script that starts a fault on one machine.

        Errors are ignored for a machine that goes down in this round, because it may drop the
        connection or miss its part in another machine's network cut. `_wait_for_boot` checks that
        it did reboot.
        """
        try:
            await remote.run(self._site.hosts[name], text)
        except remote.RemoteError:
            if name not in self._rebooting:
                raise

    async def _undo(self, planned: PlannedFault, number: int) -> None:
        """Return once the fault is undone, by this program or by the machine's timer."""
        host = self._site.hosts[planned.fault.machines[0]]
        if planned.fault.kind == Kind.POWER and host.power_off:
            await _run_locally(host, host.power_on)
            return
        scripts = build_scripts(planned.fault, planned.hold_s, number, self._addresses)
        undo_calls = [
            self._undo_on(name, script.undo) for name, script in scripts.items() if script.undo
        ]
        await asyncio.gather(*undo_calls)

    async def _undo_on(self, name: str, undo: str) -> None:
        try:
            async with asyncio.timeout(LATE_S + BACK_S):
                while True:
                    try:
                        await remote.run(self._site.hosts[name], undo)
                    except remote.RemoteError:
                        await asyncio.sleep(POLL_S)
                    else:
                        return
        except TimeoutError:
            raise remote.RemoteError(
                f"{name} is not responding; its undo timer should revert the fault"
            ) from None

    async def _read_boot_ids(self, fault: Fault) -> dict[str, str]:
        """Return the current boot ID of each machine that the fault reboots."""
        if fault.kind not in (Kind.POWER, Kind.REBOOT):
            return {}
        return {
            name: await remote.run(self._site.hosts[name], _READ_BOOT_ID) for name in fault.machines
        }

    async def _wait_for_boot(self, host: Host, old_boot_id: str) -> None:
        """Wait until a machine's units are all active and its boot ID is not `old_boot_id`."""
        # Given several units, is-active succeeds if any is active. The shell stops at a failure.
        units = host.machine.units + (GATEWAY,) * host.machine.gateway
        checks = [f"systemctl is-active --quiet {unit}" for unit in units]
        command = "; ".join((_READ_BOOT_ID, *checks))
        try:
            async with asyncio.timeout(BACK_S):
                while True:
                    try:
                        if await remote.run(host, command) != old_boot_id:
                            return
                    except remote.RemoteError:
                        pass
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            name = host.machine.name
            raise remote.RemoteError(f"{name} did not come back within {BACK_S:.0f} s") from None


async def _run_locally(host: Host, command: str) -> None:
    """Run a power command locally.

    It finishes even if the run is cancelled, because an interrupted power-off cannot be undone
    reliably.
    """
    task = asyncio.ensure_future(
        remote.local(("sh", "-c", command), host.machine.name, timeout_s=POWER_S)
    )
    try:
        await shield(task)
    except asyncio.CancelledError:
        await task
        raise
