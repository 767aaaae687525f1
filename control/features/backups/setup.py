"""Adds backups, restores and standbys to a control node."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from prometheus_client.metrics_core import Metric

from holdfast.api.images.v1.images_pb2 import StoredImage
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cluster.manager import (
    ControlManager,
    RpcGuards,
)
from holdfast.control.features.backups import exposition
from holdfast.control.features.backups.cluster_file import ClusterFile
from holdfast.control.features.backups.cluster_service import BackupService
from holdfast.control.features.backups.component import BackupComponent, run_populator
from holdfast.control.features.backups.relay.agents import RelayingAgents
from holdfast.control.features.backups.service import RepositoryBackupsService
from holdfast.control.features.images.component import ImageComponent
from holdfast.control.sessions.volume_tasks import VolumeAgents
from holdfast.system.process import imports


def register(manager: ControlManager) -> None:
    """Add the components and the services. Nodes reach repositories through the leader's relay."""
    agents = RelayingAgents(manager.volume_agents, manager.config.restic_dir, manager.random_bytes)
    images = add_components(manager, agents).images = manager.shared(ImageComponent)
    images.recoveries.append(partial(_recover_images, images))
    manager.hooks.services.append(partial(services, manager))


async def _recover_images(images: ImageComponent, lost: Sequence[StoredImage]) -> None:
    await imports.preload(f"{__package__}.image_archives")
    from holdfast.control.features.backups.image_archives import ImageRecovery

    await images.manager.shared(ImageRecovery).recover((await images.blobs()).store, lost)


def add_components(manager: ControlManager, agents: VolumeAgents) -> BackupComponent:
    """Have the leader fill claims and take backups, and return the component that takes them."""
    hooks, cache, registry, clock = manager.hooks, manager.cache, manager.registry, manager.clock
    file = ClusterFile(manager.encryption.stored, cache, manager.ca, clock)
    backups = BackupComponent(
        cache, registry, agents, file, manager.config.restic_dir, clock, manager.admin_endpoint
    )

    def metrics() -> Iterator[Metric]:
        if manager.term is not None:
            yield from exposition.families(backups.inventory)
            yield from exposition.standby_families(backups.inventory.standbys)

    hooks.before_controllers["backup-populator"] = lambda term, recorder: run_populator(
        cache, registry, agents, clock, recorder, term
    )
    hooks.leader_components["backups"] = lambda term: backups.run(term.number, term.recorder)
    hooks.metrics.append(metrics)
    return backups


def services(manager: ControlManager, rpc: RpcGuards) -> Iterator[ServiceHandler]:
    """Yield the handlers that save the cluster's state and that read repositories."""
    cache, clock, stored = manager.cache, manager.clock, manager.encryption.stored
    yield BackupService(stored, cache, manager.ca, rpc.authenticate, clock).handler()
    reader = RepositoryBackupsService(cache, manager.registry, manager.config.restic_dir, clock)
    yield reader.handler(*rpc)
