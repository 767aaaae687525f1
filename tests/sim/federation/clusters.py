"""A federation of in-memory clusters that run the real placement controllers and registry.

The network between them, the detection of silence and the workload controllers are simulated. Time
advances only in `SimulatedFederation.run`.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from itertools import permutations
from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.api.identity import for_controller
from holdfast.api.objects import conditions, template_namespaces
from holdfast.control.cache import CacheEntry
from holdfast.control.controllers.reconcile import Controller, ReconcileKey
from holdfast.control.features.federation.members import FederationView, MemberCluster, PeerState
from holdfast.control.features.federation.placement.controllers import PlacementControllers
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.intents import ApplyConfiguration
from tests.support.objects import template, workload_spec
from tests.support.world import ADMIN, START, World

TEMPLATES, TARGET = "shop-templates", "shop"
TICK_S = 0.5
GRACE_S = 3.0
STEPS_MAX = 1000
"""The most reconciles of one cluster in one tick."""


def deployment(name: str = "web", replicas: int = 6, image: str = "web:1") -> dict[str, Any]:
    """Return a Deployment. With the image "broken" it fails, and with "slow" it never starts."""
    spec = workload_spec(name, template=template(image, app=name))
    return manifest(placements.DEPLOYMENTS, name, spec={"replicas": replicas, **spec})


def job(name: str) -> dict[str, Any]:
    pod = template(app=name)
    pod["spec"]["restartPolicy"] = "Never"
    return manifest(placements.JOBS, name, spec={"template": pod})


def placement(name: str = "shop", **spec: Any) -> dict[str, Any]:
    return manifest(placements.RESOURCE, name, spec=spec)


def manifest(resource: str, name: str, **fields: Any) -> dict[str, Any]:
    kind = kinds.by_resource(resource)
    return {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": {"name": name}, **fields}


class SimulatedMember(World):
    """One cluster: its store, its leader's placement controllers, and what it sees of its peers."""

    def __init__(self, name: str, seed: int, coordinator: str) -> None:
        super().__init__(seed)
        self.name = name
        self.field_manager = "placement-controller"
        self.writer = for_controller(self.field_manager)
        self.following = (1, coordinator)
        """The epoch and the coordinator."""
        self.states: dict[str, PeerState] = {}
        self.heard_at: dict[str, float] = {}
        self.delivered: dict[tuple[str, str], dict[str, int]] = {}
        """The revisions that each open watch has delivered, by peer and resource."""
        self.controllers: PlacementControllers
        self.starts_pods = True

    def restart(self, view: FederationView) -> None:
        """Replace the controllers, as a new leader or a new epoch does."""
        self.delivered.clear()
        self.controllers = PlacementControllers(self.cache, view, self._add_keys)
        self.start(*self.controllers.all)

    def _add_keys(self, controller: Controller, keys: Iterable[ReconcileKey]) -> None:
        self._keys[self._controllers.index(controller)].update(dict.fromkeys(keys))

    async def work(self, now: float, steps: int) -> None:
        """Reconcile up to `steps` keys, and let the workloads make progress."""
        self.now = now
        for (index, key), due in list(self.requeue_at.items()):
            if due <= now:
                del self.requeue_at[index, key]
                self._keys[index][key] = None
        for _ in range(steps):
            if not await self.step():
                break
        for entry in self.cache.list(placements.DEPLOYMENTS, TARGET):
            await self._run_deployment(entry)
        for entry in self.cache.list(placements.JOBS, TARGET):
            finished = type(entry.message)(status=entry.message.status)
            if conditions.set_condition(finished.status.conditions, "Complete", "True", now):
                await self.do(Intent(IntentVerb.UPDATE, *entry.key, finished, "status"))

    async def _run_deployment(self, entry: CacheEntry) -> None:
        spec, updated = entry.message.spec, type(entry.message)(status=entry.message.status)
        status, image = updated.status, spec.template.spec.containers[0].image
        status.observedGeneration = entry.message.metadata.generation
        status.replicas = spec.replicas
        status.updatedReplicas = 0 if image in ("broken", "slow") else spec.replicas
        available = min(spec.replicas, status.availableReplicas + self.starts_pods)
        status.availableReplicas = status.readyReplicas = available
        reason = "ProgressDeadlineExceeded" if image == "broken" else "NewReplicaSetAvailable"
        conditions.set_condition(status.conditions, "Progressing", "True", self.now, reason)
        codec.normalize(status)
        if status != entry.message.status:
            await self.do(Intent(IntentVerb.UPDATE, *entry.key, updated, "status"))

    async def apply(self, *trees: dict[str, Any], namespace: str = TEMPLATES) -> None:
        """Apply manifests as a user. Raises ApiError."""
        for tree in trees:
            kind = kinds.by_kind(tree["apiVersion"], tree["kind"])
            key = (kind.resource, namespace if kind.namespaced else "", tree["metadata"]["name"])
            intent = Intent(IntentVerb.APPLY, *key, applied=ApplyConfiguration(tree, force=True))
            (result,) = await self.registry.commit([intent], ADMIN, field_manager="user")
            if isinstance(result, ApiError):
                raise result

    async def create_template_namespace(self) -> None:
        namespace = manifest("namespaces", TEMPLATES)
        namespace["metadata"]["labels"] = {template_namespaces.TEMPLATES_FOR: TARGET}
        await self.apply(namespace)

    async def remove(self, resource: str, name: str, namespace: str = TEMPLATES) -> None:
        await self.do(Intent(IntentVerb.DELETE, resource, namespace, name))

    def find(self, resource: str, name: str, namespace: str = TARGET) -> Any:
        """Return an object, or None."""
        entry = self.cache.get(resource, namespace, name)
        return entry.message if entry else None


class SimulatedFederation:
    """Clusters by name. The first coordinates. `cut` holds the failed (reader, peer) links."""

    def __init__(self, names: Sequence[str], candidates: Sequence[str], seed: int = 1) -> None:
        self.now = START
        self.rng = random.Random(seed)
        self.members = {
            name: SimulatedMember(name, self.rng.getrandbits(32), names[0]) for name in names
        }
        self.candidates = candidates
        self.cut: set[tuple[str, str]] = set()
        self.is_erratic = False
        """Whether controllers and watches fall behind at random."""

    def __getitem__(self, name: str) -> SimulatedMember:
        return self.members[name]

    async def boot(self) -> SimulatedFederation:
        for member in self.members.values():
            self.restart(member.name)
        await next(iter(self.members.values())).create_template_namespace()
        return self

    def restart(self, name: str) -> None:
        """Give a cluster a new leader, which knows nothing about its peers."""
        member = self.members[name]
        member.states = dict.fromkeys(self.members, PeerState.UNKNOWN)
        member.states[name] = PeerState.REACHABLE
        member.heard_at = dict.fromkeys(self.members, self.now)
        member.restart(self._view(member))

    def take_over(self, name: str) -> None:
        member = self.members[name]
        member.following = (member.following[0] + 1, name)
        member.restart(self._view(member))

    def isolate(self, name: str) -> None:
        self.cut |= {link for link in permutations(self.members, 2) if name in link}

    def replicas(self, name: str = "web") -> dict[str, int]:
        """Return the replicas of a placed Deployment in each cluster that has it."""
        return {cluster: item.spec.replicas for cluster, item in self.placed(name).items()}

    def images(self, name: str = "web") -> dict[str, str]:
        placed = self.placed(name).items()
        return {cluster: item.spec.template.spec.containers[0].image for cluster, item in placed}

    def placed(self, name: str, resource: str = placements.DEPLOYMENTS) -> dict[str, Any]:
        """Return a placed object by cluster."""
        objects = {cluster: member.find(resource, name) for cluster, member in self.members.items()}
        return {cluster: item for cluster, item in objects.items() if item is not None}

    async def run(self, seconds: float = 15.0) -> None:
        for _ in range(round(seconds / TICK_S)):
            self.now += TICK_S
            for member in self.members.values():
                for peer in self.members.values():
                    if peer is not member:
                        self._communicate(member, peer)
                await member.work(
                    self.now, self.rng.randrange(20) if self.is_erratic else STEPS_MAX
                )

    def _view(self, member: SimulatedMember) -> FederationView:
        members = {
            name: MemberCluster(name, {"site": name}, state, may_coordinate=name in self.candidates)
            for name, state in member.states.items()
        }
        return FederationView(member.name, member.following[1], member.following[0], members)

    def _communicate(self, member: SimulatedMember, peer: SimulatedMember) -> None:
        if (member.name, peer.name) in self.cut:
            if self.now - member.heard_at[peer.name] >= GRACE_S:
                self._set_state(member, peer.name, PeerState.SILENT)
            return
        member.heard_at[peer.name] = self.now
        self._set_state(member, peer.name, PeerState.REACHABLE)
        if peer.following > member.following:
            member.following = peer.following
            member.restart(self._view(member))
        if self.is_erratic and self.rng.random() < 0.3:
            return
        reports = [
            entry
            for entry in peer.cache.list(placements.REPORTS)
            if member.following[1] == member.name
            or placements.AVAILABLE in entry.message.metadata.labels
        ]
        member.controllers.update_reports(
            peer.name, _undelivered(member, peer, placements.REPORTS, reports)
        )
        if peer.name == member.following[1]:
            if (peer.name, placements.PLACED) not in member.delivered:
                member.controllers.set_records({})
            label = placements.READER_PREFIX + member.name
            records = peer.cache.list(placements.PLACED)
            readable = [entry for entry in records if label in entry.message.metadata.labels]
            member.controllers.update_records(
                _undelivered(member, peer, placements.PLACED, readable)
            )

    def _set_state(self, member: SimulatedMember, peer: str, state: PeerState) -> None:
        if member.states[peer] is state:
            return
        member.states[peer] = state
        member.controllers.set_federation(self._view(member))
        member.delivered.pop((peer, placements.REPORTS), None)
        member.controllers.forget_reports(peer)
        if member.delivered.pop((peer, placements.PLACED), None) is not None:
            member.controllers.set_records(None)


def _undelivered(
    member: SimulatedMember, peer: SimulatedMember, resource: str, entries: Sequence[CacheEntry]
) -> dict[str, Any]:
    """Return the changes that a watch has not delivered yet, with None for a deletion."""
    before = member.delivered.get((peer.name, resource), {})
    after = member.delivered[peer.name, resource] = {e.key.name: e.revision for e in entries}
    changed = [entry for entry in entries if before.get(entry.key.name) != entry.revision]
    return {
        **{name: None for name in before if name not in after},
        **{entry.key.name: type(entry.message).FromString(entry.wire) for entry in changed},
    }
