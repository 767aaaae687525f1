"""Stage and publish CSI volumes for pods, and unpublish and unstage them again.

Every step is recorded on disk before it is taken, and can be repeated. Operations on one volume are
serialized across pods. The volume is unstaged when the last pod releases it.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

import structlog

from holdfast.api.client import Client, EventType
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects.storage import csi, csi_migration, replicated
from holdfast.api.storage.v1 import storage_pb2 as storage
from holdfast.node.csi import layout, records
from holdfast.node.csi.records import CsiVolumeRecord
from holdfast.node.csi.registry import CsiDriver, CsiDriverRegistry
from holdfast.node.csi.sockets import CsiRpcError
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.volumes import mountpoints, ownership
from holdfast.node.volumes.files import VolumeError
from holdfast.system.process import concurrency

log = structlog.get_logger()

STAGES, GROUPS = "STAGE_UNSTAGE_VOLUME", "VOLUME_MOUNT_GROUP"
"""The CSI node capabilities for staging volumes, and for applying fsGroup in the driver."""
_ONE_NODE = frozenset({"ReadWriteOnce", "ReadWriteOncePod"})

ATTACH_WAIT_S = 20.0
"""How long to wait for the attachment. The mount then fails with an error, and is retried."""


class PublishOptions(NamedTuple):
    """The driver and options with which a volume is published."""

    driver: CsiDriver
    csi_driver: storage.CSIDriver | None
    """The driver's CSIDriver object, if it has one."""
    readonly: bool
    ephemeral: bool

    def check(self) -> None:
        """Raise VolumeError unless the driver supports this volume's lifecycle mode.

        A driver without a CSIDriver object supports only persistent volumes.
        """
        modes = self.csi_driver.spec.volumeLifecycleModes if self.csi_driver is not None else ()
        wanted = "Ephemeral" if self.ephemeral else "Persistent"
        if wanted not in (modes or ("Persistent",)):
            text = f'the CSIDriver "{self.driver.name}" does not have {wanted} among its'
            raise VolumeError(f"{text} volumeLifecycleModes")

    def pod_info(self, pod: core.Pod) -> dict[str, str]:
        """Return the pod's entries for the volume context, or none without podInfoOnMount."""
        if self.csi_driver is None or not self.csi_driver.spec.podInfoOnMount:
            return {}
        prefix = "csi.storage.k8s.io/"
        return {
            f"{prefix}pod.name": pod.metadata.name,
            f"{prefix}pod.namespace": pod.metadata.namespace,
            f"{prefix}pod.uid": pod.metadata.uid,
            f"{prefix}serviceAccount.name": pod.spec.serviceAccountName,
            f"{prefix}ephemeral": "true" if self.ephemeral else "false",
        }


class CsiPublisher:
    """Mounts and unmounts CSI volumes.

    `node` is the node's name, and `data` the agent's directory.
    """

    def __init__(
        self, registry: CsiDriverRegistry, objects: NodeObjectCache, node: str, data: Path
    ) -> None:
        self.registry = registry
        self._objects = objects
        self._node = node
        self._data = data
        self._leaving_cluster = False
        self._locks: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()
        self._release_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def publish(
        self,
        pod: core.Pod,
        volume: core.PersistentVolume,
        *,
        readonly: bool,
        ephemeral: bool = False,
    ) -> Path:
        """Publish a volume for a pod and return its path.

        `ephemeral` marks an inline volume that the driver creates for this pod alone. Raises
        VolumeError, ApiError or OSError.
        """
        source = volume.spec.persistentVolumeSource.csi
        folder = layout.publish_directory(self._data, pod.metadata.uid) / volume.metadata.name
        async with self._volume_lock(source.driver, source.volumeHandle):
            record = await asyncio.to_thread(records.read, folder)
            if record and (record.driver, record.handle) != (source.driver, source.volumeHandle):
                name = volume.metadata.name
                raise VolumeError(f'the pod has another CSI volume named "{name}"')
            if record is None and "ReadWriteOncePod" in volume.spec.accessModes:
                await self._check_unused(folder, source)
            if not await asyncio.to_thread(records.is_published, folder, record):
                driver = self._driver(source.driver)
                csi_driver = await self._objects.storage_driver(source.driver)
                options = PublishOptions(driver, csi_driver, readonly, ephemeral)
                options.check()
                try:
                    await self._publish(pod, volume, folder, options)
                except CsiRpcError as error:
                    raise VolumeError(f'the driver "{source.driver}": {error}') from None
        return records.target(folder)

    async def _check_unused(self, folder: Path, source: core.CSIPersistentVolumeSource) -> None:
        """Raise VolumeError if another pod has the volume, which the scheduler may not know."""
        wanted = CsiVolumeRecord(source.driver, source.volumeHandle)
        if await asyncio.to_thread(any, records.other_users(self._data, folder, wanted)):
            raise VolumeError(
                "volume uses the ReadWriteOncePod access mode and is already in use by another pod"
            )

    async def _publish(
        self,
        pod: core.Pod,
        volume: core.PersistentVolume,
        folder: Path,
        options: PublishOptions,
    ) -> None:
        source = volume.spec.persistentVolumeSource.csi
        driver, csi_driver = options.driver, options.csi_driver
        record = CsiVolumeRecord(source.driver, source.volumeHandle)
        publish_context: dict[str, str] = {}
        if csi.requires_attach(csi_driver) and not options.ephemeral:
            record = replace(record, attachment=csi.attachment_name(volume, self._node))
            await asyncio.to_thread(records.write, folder, record)
            publish_context = await hold_attachment(
                self._objects.require_client(), self._node, record.attachment
            )
        # `driver.node` is the set of capabilities of the driver's node service.
        fs_group = ownership.fs_group(pod)
        driver_applies_fs_group = fs_group != ownership.UNCHANGED and GROUPS in driver.node
        capability = csi.of_volume(
            volume,
            single_writers=csi.SINGLE_NODE_MULTI_WRITER in driver.node,
            group=str(fs_group) if driver_applies_fs_group else "",
        )
        if STAGES in driver.node and not options.ephemeral:
            record = replace(record, staged=str(self._staging_path(source)))
        await asyncio.to_thread(records.write, folder, record)
        staging = await self._stage(volume, driver, record, capability, publish_context)
        await driver.socket.call(
            "NodePublishVolume",
            wire.NodePublishVolumeRequest(
                volume_id=source.volumeHandle,
                publish_context=publish_context,
                staging_target_path=staging,
                target_path=self._driver_path(driver, records.target(folder)),
                volume_capability=capability,
                readonly=options.readonly,
                secrets=await self._secret(source.nodePublishSecretRef),
                volume_context={**source.volumeAttributes, **options.pod_info(pod)},
            ),
        )
        if (
            not options.readonly
            and not driver_applies_fs_group
            and _needs_fs_group(volume, csi_driver)
        ):
            security_context = fs_group_context(pod, volume)
            await asyncio.to_thread(
                ownership.apply_fs_group, records.target(folder), security_context
            )
        await asyncio.to_thread(records.mark_published, folder, record)

    async def _stage(
        self,
        volume: core.PersistentVolume,
        driver: CsiDriver,
        record: CsiVolumeRecord,
        capability: wire.VolumeCapability,
        context: dict[str, str],
    ) -> str:
        """Stage the volume if the driver supports staging. Return the staging path, or ""."""
        if not record.staged:
            return ""
        source, staging_path = volume.spec.persistentVolumeSource.csi, Path(record.staged)
        await asyncio.to_thread(staging_path.mkdir, mode=0o750, parents=True, exist_ok=True)
        request = wire.NodeStageVolumeRequest(
            volume_id=source.volumeHandle,
            publish_context=context,
            staging_target_path=self._driver_path(driver, staging_path),
            volume_capability=capability,
            secrets=await self._secret(source.nodeStageSecretRef),
            volume_context=source.volumeAttributes,
        )
        await driver.socket.call("NodeStageVolume", request)
        return request.staging_target_path

    async def expand(self, name: str, request: wire.NodeExpandVolumeRequest) -> bytes:
        """Expand the file system of a mounted volume and return the driver's serialized response.

        `name` is the driver's name. The response is empty if the driver does not support
        expansion on the node. Raises VolumeError or CsiRpcError.
        """
        driver = self._driver(name)
        if csi.EXPAND not in driver.node:
            return b""
        wanted = CsiVolumeRecord(name, request.volume_id)
        # `other_users` skips the directory that it is given. The empty path matches none, so this
        # finds any pod that has the volume.
        volume_folder = await asyncio.to_thread(
            lambda: next(records.other_users(self._data, Path(), wanted), None)
        )
        record = await asyncio.to_thread(records.read, volume_folder) if volume_folder else None
        if volume_folder is None or record is None or not record.done:
            raise VolumeError("the volume is not mounted on this node yet")
        request.volume_path = self._driver_path(driver, records.target(volume_folder))
        if record.staged:
            request.staging_target_path = self._driver_path(driver, Path(record.staged))
        reply = await driver.socket.call("NodeExpandVolume", request)
        return bytes(reply.SerializeToString())

    async def release(self, uid: str) -> None:
        """Unpublish all of a pod's volumes, if it has any. Raises OSError if one remains."""
        # A pod that is deleted just as it finishes is released for both reasons at once.
        async with self._release_locks.setdefault(uid, asyncio.Lock()):
            await self._release_pod(uid)

    async def _release_pod(self, uid: str) -> None:
        for folder in await asyncio.to_thread(records.pod_volumes, self._data, uid):
            record = await asyncio.to_thread(records.read, folder) or await self._derive(folder)
            if record is None:
                log.warning("unmounted a volume whose record is lost", folder=str(folder))
                await asyncio.to_thread(records.remove_unknown, folder)
                continue
            try:
                async with self._volume_lock(record.driver, record.handle):
                    await self._release(folder, record)
            except (CsiRpcError, VolumeError, ApiError) as error:
                text = f'the volume "{folder.name}" of the driver "{record.driver}": {error}'
                if not self._leaving_cluster:
                    raise OSError(text) from None
                log.warning("unmounted without its driver", why=text)
        if self._leaving_cluster:
            await asyncio.to_thread(
                mountpoints.unmount_and_remove, layout.kubelet_dir(self._data) / "pods" / uid
            )
        await asyncio.to_thread(records.remove_pod, self._data, uid)

    async def _derive(self, folder: Path) -> CsiVolumeRecord | None:
        """Return what a lost record held, if this node can read its volume. Raises OSError."""
        try:
            volume = await self._objects.volume(folder.name)
        except ApiError as error:
            if error.reason is Reason.FORBIDDEN or self._leaving_cluster:
                return None
            raise OSError(f'the record of the volume "{folder.name}" is lost: {error}') from None
        if volume is None:
            return None
        volume = csi_migration.volume(volume)
        source = volume.spec.persistentVolumeSource.csi
        if not source.driver:
            return None
        staging = self._staging_path(source)
        staged = str(staging) if await asyncio.to_thread(staging.parent.exists) else ""
        try:
            is_attached = csi.requires_attach(await self._objects.storage_driver(source.driver))
        except ApiError:
            is_attached = True
        attachment = csi.attachment_name(volume, self._node) if is_attached else ""
        return CsiVolumeRecord(source.driver, source.volumeHandle, staged, attachment)

    def _staging_path(self, source: core.CSIPersistentVolumeSource) -> Path:
        directory = layout.staging_directory(self._data, source.driver, source.volumeHandle)
        return directory / "globalmount"

    async def leave_cluster(self) -> None:
        """Prepare this node for leaving the cluster.

        From now on, `release` unmounts a volume itself if its driver is missing or fails.
        """
        self._leaving_cluster = True
        if layout.registration_dir(self._data).is_dir():
            await self.registry.scan()

    async def _release(self, folder: Path, record: CsiVolumeRecord) -> None:
        driver = self._driver(record.driver)
        path = self._driver_path(driver, records.target(folder))
        request = wire.NodeUnpublishVolumeRequest(volume_id=record.handle, target_path=path)
        await _call_ignoring_not_found(driver, "NodeUnpublishVolume", request)
        if not await asyncio.to_thread(
            lambda: any(records.other_users(self._data, folder, record))
        ):
            if record.staged:
                staging_path = Path(record.staged)
                unstage = wire.NodeUnstageVolumeRequest(
                    volume_id=record.handle,
                    staging_target_path=self._driver_path(driver, staging_path),
                )
                await _call_ignoring_not_found(driver, "NodeUnstageVolume", unstage)
                await asyncio.to_thread(_remove_staging, staging_path)
            if record.attachment:
                await release_attachment(
                    self._objects.require_client(), self._node, record.attachment
                )
        await asyncio.to_thread(records.remove, folder)

    def _driver(self, name: str) -> CsiDriver:
        driver = self.registry.node_plugin(name)
        if driver is None:
            raise VolumeError(f'the driver "{name}" is not on this node')
        return driver

    def _volume_lock(self, driver: str, handle: str) -> asyncio.Lock:
        return self._locks.setdefault((driver, handle), asyncio.Lock())

    def _driver_path(self, driver: CsiDriver, path: Path) -> str:
        """Translate a host path into the path that the driver sees."""
        return str(driver.view / path.relative_to(layout.kubelet_dir(self._data)))

    async def _secret(self, reference: core.SecretReference) -> dict[str, str]:
        if not reference.name:
            return {}
        secrets = await self._objects.secrets(reference.namespace, [reference.name])
        secret = secrets[reference.name]
        if secret is None:
            raise VolumeError(f'secret "{reference.namespace}/{reference.name}" not found')
        return {key: value.decode(errors="replace") for key, value in secret.data.items()}


async def _call_ignoring_not_found(driver: CsiDriver, method: str, request: object) -> None:
    """Unpublish or unstage. A volume that the driver no longer knows counts as unmounted."""
    try:
        await driver.socket.call(method, request)
    except CsiRpcError as error:
        if error.code != 5:  # gRPC's NOT_FOUND
            raise


def _remove_staging(staging_path: Path) -> None:
    for path in (staging_path, staging_path.parent):
        if path.is_dir():
            path.rmdir()


def fs_group_context(pod: core.Pod, volume: core.PersistentVolume) -> core.PodSecurityContext:
    """Return the pod's security context with the volume's default for fsGroupChangePolicy.

    In a shared volume, each file costs requests to the file server, and other pods are using it.
    """
    context = copy_of(pod.spec.securityContext)
    if replicated.is_shared(volume) and not context.fsGroupChangePolicy:
        context.fsGroupChangePolicy = "OnRootMismatch"
    return context


def _needs_fs_group(volume: core.PersistentVolume, csi_driver: storage.CSIDriver | None) -> bool:
    """Return whether the driver's fsGroupPolicy makes the agent apply fsGroup to this volume."""
    if volume.spec.volumeMode == "Block":
        return False
    policy = csi_driver.spec.fsGroupPolicy if csi_driver is not None else ""
    if policy in ("File", "None"):
        return policy == "File"
    fs_type = volume.spec.persistentVolumeSource.csi.fsType
    return bool(fs_type) and not _ONE_NODE.isdisjoint(volume.spec.accessModes)


async def hold_attachment(client: Client, node: str, name: str) -> dict[str, str]:
    """Wait for the attachment, add the finalizer and return the attachment metadata.

    `name` is the VolumeAttachment's name, and `node` is this node's. Raises VolumeError or
    ApiError.

    The finalizer (`csi.ON_NODE`) keeps the volume from being detached.
    """
    attachment = await _wait_attached(client, node, name)
    if csi.ON_NODE not in attachment.metadata.finalizers:
        attachment.metadata.finalizers.append(csi.ON_NODE)
        # This fails with a conflict if the object changed meanwhile.
        await client.update(csi.ATTACHMENTS, attachment)
    return dict(attachment.status.attachmentMetadata)


async def _wait_attached(client: Client, node: str, name: str) -> storage.VolumeAttachment:
    """Return the VolumeAttachment once it is attached. A timeout reports its last attach error."""
    last_error = ""
    try:
        async with concurrency.timeout(ATTACH_WAIT_S):
            async for batch in client.watch(csi.ATTACHMENTS, fields=f"spec.nodeName={node}"):
                for event in batch:
                    if event.type in (EventType.DELETED, EventType.BOOKMARK):
                        continue
                    attachment: storage.VolumeAttachment = event.object
                    meta = attachment.metadata
                    if meta.name == name and not meta.HasField("deletionTimestamp"):
                        if attachment.status.attached:
                            return attachment
                        last_error = attachment.status.attachError.message
    except TimeoutError:
        reason = f": {last_error}" if last_error else ""
        raise VolumeError(f"the volume is not attached to this node yet{reason}") from None
    raise ApiError(Reason.UNAVAILABLE, "the control node ended the watch")


async def release_attachment(client: Client, node: str, name: str) -> None:
    """Remove the finalizer after the volume was unmounted. Raises ApiError."""
    for attachment in (await client.list(csi.ATTACHMENTS, fields=f"spec.nodeName={node}")).objects:
        if attachment.metadata.name == name and csi.ON_NODE in attachment.metadata.finalizers:
            remove_where(attachment.metadata.finalizers, lambda finalizer: finalizer == csi.ON_NODE)
            await client.update(csi.ATTACHMENTS, attachment)
