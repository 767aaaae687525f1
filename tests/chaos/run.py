"""Perform one chaos run: start the load and the observers, inject faults and collect evidence.

The faults come in rounds of one or two, and the cluster must settle (converge) after each round.
All created objects are deleted and all faults are undone at the end, even if the run is cancelled.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.objects import readiness
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.cli import members
from tests.chaos import remote
from tests.chaos.checkers.convergence import SETTLE_S, unsettled
from tests.chaos.evidence import Evidence, InjectedFault, ObjectChange, Settling
from tests.chaos.faults import Kind
from tests.chaos.injector import FaultInjector
from tests.chaos.inventory import Site
from tests.chaos.load import identities, requests, workload
from tests.chaos.load.intruder import Intruder, identity
from tests.chaos.load.requests import Target
from tests.chaos.load.watcher import follow
from tests.chaos.load.writers import Writers
from tests.chaos.plan import aftermath_s, clock

SPARE_S = 600.0
"""How long the scripts on the machines outlive the planned duration, in case the run is late."""
POLL_S = 0.2
LEADER_EVERY_S = 0.5
CALM_S = 5.0
"""The fault-free time at the start, which exposes failures that no fault caused."""


class UnfitError(Exception):
    """The cluster is not in a state in which a chaos run can start."""


class Run:
    """One run, which reads its plan from `evidence` and adds its observations there.

    `say` receives progress messages. `output_dir` is the directory in which the history of the API
    clients' operations is saved.
    """

    def __init__(
        self, site: Site, evidence: Evidence, output_dir: Path, say: Callable[[str], None]
    ) -> None:
        self.evidence = evidence
        self._site, self._output_dir, self._say = site, output_dir, say
        self._endpoint = kubeconfig.load((site.kubeconfig,))
        self._objects: dict[tuple[str, str, str], Any] = {}
        self._addresses: dict[str, str] = {}
        self._nodes = frozenset(machine.name for machine in site.machines if machine.node)
        self._gateways = frozenset(machine.name for machine in site.machines if machine.gateway)
        self._started_at = 0.0
        self._may_roll = asyncio.Event()
        """Set while rolling updates of the workload may start.

        It is cleared during an outage, when nothing could remove a terminating pod from the
        Service. It is also cleared while the cluster settles, because rolling updates on slow
        machines would otherwise leave no quiet moment.
        """

    def _now(self) -> float:
        return time.monotonic() - self._started_at

    async def go(self) -> None:
        """Perform the run. Raises ApiError, RemoteError, UnfitError or TimeoutError."""
        async with Client.connect(self._endpoint) as admin:
            addresses = await self._check_cluster(admin)
            self._say("creating the workload")
            await workload.remove(admin)
            try:
                target = await self._start_workload(admin)
                writers = Writers(self._endpoint, addresses)
                try:
                    await self._run_load_and_faults(admin, writers, target)
                finally:
                    await writers.close()
            finally:
                await self._clean(admin)
        self._say("checking invariants")
        self.evidence.histories = writers.check_history(self._started_at, self._output_dir)
        self.evidence.written = writers.written(self._started_at)
        self.evidence.counts = writers.counts

    async def _start_workload(self, admin: Client) -> Target:
        """Create the workload, and return what the probers request. Raises TimeoutError."""
        address, gateway = await workload.start(admin), ""
        if self._gateways:
            self._say("starting the gateways")
            gateway = await workload.start_ingress(admin, self._gateways)
        name = f"{workload.SERVICE}.{workload.NAMESPACE}.svc.cluster.local"
        return Target(address, 80, name, self._site.dns, gateway, workload.HOST)

    async def _clean(self, admin: Client) -> None:
        """Delete the workload. A timeout is recorded as a failure to converge."""
        start = self._now()
        try:
            await workload.remove(admin)
        except TimeoutError:
            problem = "objects created by chaos still exist"
            self.evidence.settlings.append(Settling(start, self._now() - start, problem))

    async def _check_cluster(self, admin: Client) -> dict[str, str]:
        """Check that the cluster is healthy and matches the inventory, or raise UnfitError.

        Record each machine's IP address, and return the API addresses of the control nodes by name.
        """
        controls = {entry.name: entry.endpoint for entry in await members.list_members(admin)}
        nodes = {entry.metadata.name: entry for entry in (await admin.list("nodes")).objects}
        for machine in self._site.machines:
            if machine.control and machine.name not in controls:
                control_names = ", ".join(controls)
                raise UnfitError(f"{machine.name} is not among the control nodes: {control_names}")
            if machine.node and not (
                machine.name in nodes and readiness.node_ready(nodes[machine.name])
            ):
                raise UnfitError(f"{machine.name} is not a Ready node of the cluster")
            if (
                machine.gateway
                and nodes[machine.name].metadata.labels.get(GATEWAY_NODE_LABEL) != "true"
            ):
                raise UnfitError(
                    f"{machine.name} is not a gateway node: run the playbook again, or set "
                    "holdfast_gateway: false"
                )
            self._addresses[machine.name] = _address(
                controls.get(machine.name, ""), nodes.get(machine.name)
            )
        for host in self._site.hosts.values():
            await remote.run(host, "true")
        return controls

    async def _run_load_and_faults(self, admin: Client, writers: Writers, target: Target) -> None:
        """Run the load, the observers and the faults concurrently.

        The observers watch API objects (`follow`), probe the Service (`requests.ask`), list pod
        processes (`identities.count`) and test node authorization (`Intruder`). `Writers` are API
        clients whose history is checked afterwards. One-time pods are Jobs and bare pods with
        `restartPolicy: Never`.
        """
        evidence = self.evidence
        self._started_at = time.monotonic()
        script_lifetime_s = evidence.minutes * 60 + SPARE_S
        async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as group:
            coroutines = [
                follow(admin, self._now, self._record_change),
                self._follow_leader(writers),
            ]
            for host in self._site.hosts.values():
                if host.machine.node:
                    report = evidence.requests.append
                    coroutines.append(
                        requests.ask(host, target, script_lifetime_s, self._now, report)
                    )
                    coroutines.append(
                        identities.count(host, script_lifetime_s, self._now, evidence)
                    )
            coroutines += [
                intruder.run(self._now, evidence.attempts.append)
                for intruder in await self._intruders(admin, stack)
            ]
            tasks = [group.create_task(coroutine) for coroutine in coroutines]
            await writers.begin()
            rolling = group.create_task(workload.roll(admin, self._may_roll))
            await workload.start_one_time_pods(admin, self._nodes)
            await asyncio.sleep(CALM_S)
            await self._settle()
            await self._rounds(admin)
            rolling.cancel()
            await self._settle()
            await writers.end()
            evidence.length_s = self._now()
            for task in tasks:
                task.cancel()

    async def _intruders(self, admin: Client, stack: contextlib.AsyncExitStack) -> list[Intruder]:
        """Return an `Intruder` per node, which tries that node's certificate on the next node."""
        hosts = [host for host in self._site.hosts.values() if host.machine.node]
        intruders = []
        for host, other in zip(hosts, [*hosts[1:], *hosts[:1]], strict=True):
            if host is other:
                break
            node_identity = await identity(host, self._endpoint.addresses)
            client = await stack.enter_async_context(Client.connect(node_identity))
            intruders.append(Intruder(client, admin, host.machine.name, other.machine.name))
        return intruders

    async def _rounds(self, admin: Client) -> None:
        """Run each round once the cluster has settled from the previous one."""
        injector = FaultInjector(self._site, self._addresses, self._now, self._record_fault)
        for round_ in self.evidence.plan:
            if self._now() > self.evidence.minutes * 60 and not round_.essential:
                continue
            outage = round_.planned[0].fault.kind == Kind.OUTAGE
            if not outage:
                self._may_roll.set()
            await asyncio.sleep(max(0.0, round_.at_s - self._now()))
            if outage:
                await self._settle()
            try:
                await injector.round(round_)
            except remote.RemoteError as error:  # later rounds are meaningless without that machine
                self.evidence.settlings.append(Settling(self._now(), 0.0, str(error)))
                return
            self._may_roll.clear()
            # After a long outage, leave the cluster alone for a while.
            await asyncio.sleep(aftermath_s(round_.planned[0].fault, round_.planned[0].hold_s))
            await self._settle()
            pods = [pod for (kind, _, _), pod in self._objects.items() if kind == "pods"]
            await workload.replace_one_time_pods(admin, self._nodes, pods)

    async def _settle(self) -> None:
        """Wait until the cluster has converged, and record how long it took."""
        start, problem = self._now(), "no cluster state was received"
        # `patience` is the factor by which the --patience flag multiplies all time limits.
        while problem and self._now() < start + SETTLE_S * self.evidence.patience:
            await asyncio.sleep(POLL_S)
            problem = unsettled(self._objects, self._nodes, workload.SERVICE, self._gateways)
        self.evidence.settlings.append(Settling(start, self._now() - start, problem))
        if problem:
            self._report(f"not converged: {problem}")

    async def _follow_leader(self, writers: Writers) -> None:
        while True:
            leader = await writers.leader()
            if not self.evidence.leaders or self.evidence.leaders[-1][1] != leader:
                self.evidence.leaders.append((self._now(), leader))
            await asyncio.sleep(LEADER_EVERY_S)

    def _record_change(self, change: ObjectChange) -> None:
        self.evidence.object_changes.append(change)
        key = (change.resource, change.namespace, change.name)
        if change.object is None:
            self._objects.pop(key, None)
        else:
            self._objects[key] = change.object

    def _record_fault(self, injected: InjectedFault) -> None:
        self.evidence.injected.append(injected)
        self._report(str(injected.fault))

    def _report(self, text: str) -> None:
        self._say(f"{clock(self._now())}  {text}")


def _address(endpoint: str, node: Any) -> str:
    """Return the IP address at which the other machines reach a machine.

    `endpoint` is its API address, or "" if it is not a control node. `node` is its Node, if any.
    """
    if endpoint:
        return endpoint.rpartition(":")[0]
    return next(
        address.address for address in node.status.addresses if address.type == "InternalIP"
    )
