"""Ensure that a container's image is on the node, according to its pull policy.

Containers that need the same image with the same credentials share one pull. At most PULLS_MAX
pulls run at once.

Pull records (see `pull_records`) remember which credentials pulled an image. A pod may use an image
that is already on the node without a pull only if the records allow it.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.values.names import STORED_IMAGES, image_name, image_on_node, image_repository
from holdfast.api.values.times import duration_text
from holdfast.node.dependencies import StoredImageSource
from holdfast.node.images import keyring, pull_records
from holdfast.node.images.pull_records import PullRecords
from holdfast.node.machine import events
from holdfast.node.machine.events import Event
from holdfast.node.object_cache import NodeObjectCache
from holdfast.runtime.interface import (
    ContainerRuntimeError,
    RegistryCredentials,
    Runtime,
    RuntimeErrorCode,
    RuntimeImage,
)
from holdfast.system.process.concurrency import shield

PULLS_MAX = 3
_IMPOSTORS_MAX = 1000
_INVALID_IMAGE_NAME = re.compile(
    r"invalid reference format|parse reference|repository name must be"
)

RecordEvent = Callable[[str, str, str], None]
"""Records an Event from its type, reason and message."""


class PullResult(NamedTuple):
    """A successful pull. `took_s` excludes the time spent in the queue."""

    took_s: float
    size_bytes: int


class ImagePuller:
    """Pulls images and merges concurrent requests for the same one."""

    def __init__(
        self,
        runtime: Runtime,
        objects: NodeObjectCache,
        records: Path | None = None,
        stored: StoredImageSource | None = None,
    ) -> None:
        """`records` is the file that stores the pull records. With None they stay in memory."""
        self._runtime = runtime
        self._objects = objects
        self._stored = stored
        self._records = PullRecords(records)
        self._pull_slots = asyncio.Semaphore(PULLS_MAX)
        # One name is pulled once at a time, so that each image that it has meant is checked.
        self._name_locks = WeakValueDictionary[str, asyncio.Lock]()
        self._impostors = deque[str](maxlen=_IMPOSTORS_MAX)
        self.pulled = 0  # Pulls and imports since the agent started.
        self._pulling: dict[
            tuple[str, tuple[RegistryCredentials, ...]], asyncio.Task[PullResult]
        ] = {}

    def count_import(self) -> None:
        """Count an image import like a pull, so that the Node's list of images is refreshed."""
        self.pulled += 1

    async def ensure(
        self,
        pod: core.Pod,
        container: core.Container,
        report: RecordEvent,
        used: str = "",
        secrets: list[core.Secret] | None = None,
    ) -> Event:
        """Return ImageReady or ImageFailed, recording progress through `report`.

        `used` is the imageID of the container's last run. The container may reuse that image
        without a check of its pull Secrets, which cannot be read while the control plane is
        unreachable. `secrets` replaces those Secrets, for a pod that does not exist yet.
        """
        name, image = container.name, container.image
        local = image_on_node(pod.metadata.namespace, image)
        owner = [f"namespace:{pod.metadata.namespace}"] if local != image else []
        policy = container.imagePullPolicy or "IfNotPresent"
        message = f'Container image "{image}" already present on machine'
        already_present = events.ImageReady(name, message, False)
        try:
            image_status = None if policy == "Always" else await self._runtime.image_status(local)
            if image_status and (
                used in (image_status.id, *image_status.digests)
                or self._records.allows(image_status, local, owner)
            ):
                return already_present
            if secrets is None:
                needs_secrets = image_status or policy != "Never"
                secrets = await self._secrets(pod, report) if needs_secrets else []
            if image_status and self._records.allows(
                image_status, local, pull_records.credential_ids(image, secrets)
            ):
                return already_present
            if policy == "Never":
                message = f'Container image "{image}" is not present with pull policy of Never'
                return events.ImageFailed(name, "ErrImageNeverPull", message)
            credentials = keyring.credentials_for(image, secrets)
            report("Normal", "Pulling", f'Pulling image "{image}"')
            started_at = time.monotonic()
            pull = partial(self._pull_once, image, credentials, secrets)
            if download := await self._find_stored(pod, image, policy):
                pull = partial(self._download, local, download, owner)
            pulled = await self._share((local, credentials), pull)
        except ApiError as error:
            failed = ContainerRuntimeError(RuntimeErrorCode.FAILED, error.message)
            return _pull_failed_event(name, image, failed)
        except ContainerRuntimeError as failure:
            return _pull_failed_event(name, image, failure)
        except (ValueError, OSError) as error:  # A Secret is malformed, or the disk is full.
            return _pull_failed_event(
                name, image, ContainerRuntimeError(RuntimeErrorCode.FAILED, str(error))
            )
        return events.ImageReady(
            name, _success_message(image, pulled, time.monotonic() - started_at), True
        )

    def registry_digests(self, image: str, status: RuntimeImage) -> list[str]:
        """Return the digests by which other nodes can pull what a name means on this one."""
        if not self._records.was_pulled_from(status, image):
            return []
        pairs = (reference.partition("@")[::2] for reference in status.digests)
        return sorted(digest for name, digest in pairs if name == image_repository(image))

    async def check_origins(self, images: Iterable[str]) -> None:
        """Raise ContainerRuntimeError if a registry has answered a name with a namespace's image.

        It needs only the ID that a pod's status shows. Call this after the runtime has resolved the
        names for a container or volume, because another pod's pull can move a tag at any time.
        """
        if self._impostors or self._records.may_have_salted():
            for image in images:
                if not image.startswith(STORED_IMAGES):
                    self._check_origin(image, await self._runtime.image_status(image))

    def _check_origin(self, image: str, status: RuntimeImage | None) -> None:
        name = image_name(image)
        if status and self._records.is_salted(status) and name not in self._impostors:
            self._impostors.append(name)
        if name in self._impostors:
            message = f"{image} has the ID of an image that belongs to a namespace"
            raise ContainerRuntimeError(RuntimeErrorCode.FAILED, message)

    async def _secrets(self, pod: core.Pod, report: RecordEvent) -> list[core.Secret]:
        """Return the pod's imagePullSecrets, and record a warning about missing ones."""
        secrets, missing = [], []
        for name in dict.fromkeys(
            reference.name for reference in pod.spec.imagePullSecrets if reference.name
        ):
            try:
                secret = (await self._objects.secrets(pod.metadata.namespace, [name]))[name]
            except ApiError:
                secret = None
            if secret is None:
                missing.append(name)
            else:
                secrets.append(secret)
        if missing:
            message = (
                f"Unable to retrieve some image pull secrets ({', '.join(missing)}); "
                "attempting to pull the image may not succeed."
            )
            report("Warning", "FailedToRetrieveImagePullSecret", message)
        return secrets

    async def _find_stored(
        self, pod: core.Pod, image: str, policy: str
    ) -> Callable[[], Awaitable[None]] | None:
        """Return what pulls an image from the cluster, or None if it is to come from a registry."""
        is_stored = image.startswith(STORED_IMAGES)
        if self._stored is None or (policy == "Always" and not is_stored):
            return None
        try:
            return await self._stored(pod, image)
        except ApiError:
            if is_stored:
                raise
            return None

    async def _download(
        self, image: str, download: Callable[[], Awaitable[None]], owner: list[str]
    ) -> PullResult:
        """Pull from the cluster. With an `owner`, no other pod can then use the image by its ID."""
        async with self._pull_slots:
            started_at = time.monotonic()
            await self._records.forget_removed(self._runtime)
            await self._records.begin(image)
            try:
                await download()
                status = await self._runtime.image_status(image)
            except (ApiError, ContainerRuntimeError, ValueError):
                await self._records.abandon(image)
                raise
            self.pulled += 1
            if status is None or (not owner and self._records.is_imported(status)):
                await self._records.abandon(image)
            else:
                ids = [*owner, pull_records.SALTED] if owner else [pull_records.PUBLIC]
                await self._records.grant(status.id, image, ids, intended=True)
            return _pull_result(status, time.monotonic() - started_at)

    async def _share(
        self,
        key: tuple[str, tuple[RegistryCredentials, ...]],
        pull: Callable[[], Coroutine[Any, Any, PullResult]],
    ) -> PullResult:
        task = self._pulling.get(key)
        if task is None:
            task = asyncio.create_task(pull())
            self._pulling[key] = task
            task.add_done_callback(lambda _: self._pulling.pop(key, None))
        return await shield(task)

    async def _pull_once(
        self, image: str, credentials: tuple[RegistryCredentials, ...], secrets: list[core.Secret]
    ) -> PullResult:
        async with self._name_locks.setdefault(image_name(image), asyncio.Lock()), self._pull_slots:
            started_at = time.monotonic()
            await self._records.forget_removed(self._runtime)
            if credentials:
                await self._records.begin(image)
            try:
                accepted = await self._try_credentials(image, credentials)
            except ContainerRuntimeError as failure:
                if credentials and failure.code not in (
                    RuntimeErrorCode.UNAVAILABLE,
                    RuntimeErrorCode.TIMEOUT,
                ):
                    await self._records.abandon(image)
                raise
            self.pulled += 1
            status = await self._runtime.image_status(image)
            try:
                self._check_origin(image, status)
            except ContainerRuntimeError:
                if credentials:
                    await self._records.abandon(image)
                raise
            if status is not None:
                credential_ids = (
                    pull_records.credential_ids(image, secrets, accepted)
                    if accepted
                    else [pull_records.PUBLIC]
                )
                await self._records.grant(
                    status.id, image, credential_ids, intended=bool(credentials)
                )
            return _pull_result(status, time.monotonic() - started_at)

    async def _try_credentials(
        self, image: str, credentials: tuple[RegistryCredentials, ...]
    ) -> RegistryCredentials | None:
        """Try the credentials in order, and return those that worked.

        Raises ContainerRuntimeError with all errors if none did.
        """
        failures: list[ContainerRuntimeError] = []
        for credential in credentials or (None,):
            try:
                await self._runtime.pull_image(image, credential)
            except ContainerRuntimeError as failure:
                failures.append(failure)
                if failure.code is RuntimeErrorCode.UNAVAILABLE:
                    break
            else:
                return credential
        messages = list(dict.fromkeys(failure.message for failure in failures))
        message = messages[0] if len(messages) == 1 else f"[{', '.join(messages)}]"
        raise ContainerRuntimeError(failures[-1].code, message)


def _success_message(image: str, pulled: PullResult, total_s: float) -> str:
    """Return the kubelet's message for a successful pull."""
    pull_text, total_text = (
        duration_text(int(s * 1000) * 1_000_000) for s in (pulled.took_s, total_s)
    )
    return (
        f'Successfully pulled image "{image}" in {pull_text} ({total_text} including waiting). '
        f"Image size: {pulled.size_bytes} bytes."
    )


def _pull_failed_event(name: str, image: str, failure: ContainerRuntimeError) -> Event:
    if _INVALID_IMAGE_NAME.search(failure.message):
        message = f'Failed to apply default image tag "{image}": {failure.message}'
        return events.ImageFailed(name, "InvalidImageName", message)
    if failure.code is RuntimeErrorCode.UNAVAILABLE:
        return events.ImageFailed(name, "ImageInspectError", failure.message)
    return events.ImageFailed(
        name, "ErrImagePull", f'Failed to pull image "{image}": {failure.message}'
    )


def _pull_result(status: RuntimeImage | None, took_s: float) -> PullResult:
    return PullResult(took_s, status.size_bytes if status else 0)
