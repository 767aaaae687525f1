"""An in-memory cluster with the VolumeSnapshot API, and manifests for it."""

from __future__ import annotations

from typing import Any

from holdfast.api.crd.objects import content_of, decode_tree
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims
from holdfast.control.cache import served_kinds
from holdfast.control.controllers import create_controllers
from holdfast.control.features.volumes.setup import VOLUME_SNAPSHOTS
from holdfast.control.features.volumes.snapshot_class import create_default_class
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.shipped_crds import install_crds
from tests.support.objects import claim
from tests.support.world import World

_CONTROLLERS = ("persistent-volume", "csi-", "snapshot-", "volume-populator")


class SnapshotWorld(World):
    """A `World` with the storage controllers, the snapshot CRDs and the default class."""

    async def install(self) -> None:
        await self.boot()
        await install_crds(self.registry, self.cache, VOLUME_SNAPSHOTS)
        self.start(*(c for c in create_controllers() if "crd" in type(c).__module__))
        await self.settle()
        await create_default_class(self.registry, self.cache)
        self.restart()

    async def create(self, resource: str, tree: dict[str, Any]) -> Any:
        """Like `World.create`, also for the resources of the VolumeSnapshot API."""
        if not resource.endswith(snapshots.GROUP):
            return await super().create(resource, tree)
        message = decode_tree(served_kinds.by_resource(self.cache, resource), tree)[0]
        return await self.do(Intent(IntentVerb.CREATE, resource, "", "", message))

    def restart(self) -> None:
        """Start the storage controllers anew, as a new leader does."""
        self.start(*(c for c in create_controllers() if c.name.startswith(_CONTROLLERS)))

    async def converge(self) -> None:
        """Run the controllers through several rounds of their retries."""
        for _ in range(6):
            await self.wait(30, agents=False)

    async def take(self, name: str = "nightly", source: str = "data", **spec: Any) -> None:
        """Create a VolumeSnapshot of a claim."""
        await self.add_snapshot(name, source={"persistentVolumeClaimName": source}, **spec)

    async def add_snapshot(self, name: str, **spec: Any) -> None:
        metadata = {"name": name, "namespace": "default"}
        await self.create(snapshots.SNAPSHOTS, {"metadata": metadata, "spec": spec})

    async def adopt(self, name: str, driver: str, handle: str) -> None:
        """Create a content for an existing snapshot, and a VolumeSnapshot of the same name."""
        spec = {
            "driver": driver,
            "deletionPolicy": "Delete",
            "source": {"snapshotHandle": handle},
            "volumeSnapshotRef": {"namespace": "default", "name": name},
        }
        await self.create(snapshots.CONTENTS, {"metadata": {"name": name}, "spec": spec})
        await self.add_snapshot(name, source={"volumeSnapshotContentName": name})

    async def add_class(self, name: str, driver: str, **fields: Any) -> None:
        tree = {"metadata": {"name": name}, "driver": driver, "deletionPolicy": "Delete"}
        await self.create(snapshots.CLASSES, tree | fields)

    async def restore(self, name: str = "copy", source: str = "nightly", **spec: Any) -> None:
        """Create a claim from a snapshot."""
        reference = {"apiGroup": snapshots.GROUP, "kind": "VolumeSnapshot", "name": source}
        await self.create(claims.CLAIMS, claim(name, dataSource=reference, **spec))

    async def drop(self, name: str = "nightly") -> None:
        """Delete a VolumeSnapshot."""
        await self.do(Intent(IntentVerb.DELETE, snapshots.SNAPSHOTS, "default", name))

    def status(self, name: str = "nightly") -> dict[str, Any]:
        """Return the status of a VolumeSnapshot."""
        entry = self.cache.get(snapshots.SNAPSHOTS, "default", name)
        assert entry is not None
        status: dict[str, Any] = content_of(entry.message).get("status", {})
        return status

    def contents(self) -> list[snapshots.SnapshotContentInfo]:
        return [snapshots.read_content(message) for message in self.all(snapshots.CONTENTS, "")]
