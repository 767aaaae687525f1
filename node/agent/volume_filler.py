"""Fill a pod's new volumes from its images, as `runtime_options.FILL_VOLUMES` requests.

The executor calls this before it starts a container. A container's requests are carried out once
for each sandbox, as an init container would be, before the first container that mounts one of those
volumes. A container that restarts therefore finds a volume as it has left it (I13).
`volumedata.fills` and `volumedata.assets` have the steps on the volume.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import time
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar
from weakref import WeakValueDictionary

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.pods import runtime_options, volume_fills
from holdfast.api.objects.pods.volume_fills import ASSETS_KEPT, SEEDED_PATH, AssetSource, VolumeFill
from holdfast.api.values.names import image_on_node
from holdfast.node.images import image_volumes
from holdfast.node.machine import events
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.specs import options, security
from holdfast.node.specs.environment import ContainerConfigError
from holdfast.node.volumedata import assets, fills, image_folders, inodes, tree_copies
from holdfast.node.volumedata.threads import run_to_end
from holdfast.node.volumemanager import mounter
from holdfast.node.volumes import account_files, subpaths
from holdfast.node.volumes.files import VolumeError
from holdfast.runtime.interface import ContainerRuntimeError, RuntimeErrorCode
from holdfast.system.process import concurrency
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.node.dependencies import NodeDependencies
    from holdfast.node.images.puller import ImagePuller, RecordEvent
    from holdfast.node.machine.instructions import StartContainer
    from holdfast.node.machine.pod import PodMachine
    from holdfast.runtime.interface import RuntimeImage

COPIES_MAX = 3
"""The most copies at once. Each takes one of the threads that the whole agent shares."""
POLL_S = 0.1
"""How often to try a volume that another pod is filling, and to notice that a pod is ending."""
SCRIPT_SILENCE_S = 30.0
"""How long a script may make no progress before it counts as dead, as the scripts agree."""
DIRECTORY = "filled"
"""In a pod's directory, it has a file for each container with the sandbox that was served."""
_VIEW = "fill.source"
"""The name of the mounted image among the pod's image volumes. No volume can have it."""
_Result = TypeVar("_Result")


class _ImageUnavailableError(Exception):
    """Its arguments are the reason and the message of the failed pull."""


class VolumeFiller:
    """Serves the pods of one agent."""

    def __init__(self, deps: NodeDependencies, images: ImagePuller) -> None:
        self._deps, self._images = deps, images
        self._copies = asyncio.Semaphore(COPIES_MAX)
        self._pod_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def prepare(
        self, machine: PodMachine, start: StartContainer, report: RecordEvent
    ) -> events.ContainerFailed | None:
        """Fill the volumes that a container is about to mount. Return why it must not start."""
        if not runtime_options.fills_volumes(machine.pod):
            return None
        failed = partial(events.ContainerFailed, start.container.name, start.attempt)
        work = _PodFill(self._deps, self._images, self._copies, machine.pod, start, report)

        async def stop_with_pod() -> None:
            # Polling is acceptable, because it lasts only as long as the fill.
            while (  # noqa: ASYNC110
                machine.lifecycle is PodLifecycle.LIVE and machine.suspend_grace_s is None
            ):
                await asyncio.sleep(POLL_S)
            work.copier.stop.set()

        try:
            async with (
                self._pod_locks.setdefault(machine.uid, asyncio.Lock()),
                concurrency.in_background(stop_with_pod()),
            ):
                await work.run()
        except _ImageUnavailableError as error:
            return failed(*error.args)
        except (ContainerConfigError, VolumeError, ApiError) as error:
            return failed("CreateContainerConfigError", str(error))
        except (ContainerRuntimeError, OSError) as error:
            return failed("CreateContainerError", str(error))
        return None


class _PodFill:
    """The fills that precede the start of one container."""

    def __init__(
        self,
        deps: NodeDependencies,
        images: ImagePuller,
        copies: asyncio.Semaphore,
        pod: core.Pod,
        start: StartContainer,
        report: RecordEvent,
    ) -> None:
        self._deps, self._images, self._copies = deps, images, copies
        self._pod, self._start, self._report = pod, start, report
        self._directory = deps.node_context.pod_directory(pod.metadata.uid)
        has_own_users = pod.spec.HasField("hostUsers") and not pod.spec.hostUsers
        self.copier = tree_copies.TreeCopier(has_own_users=has_own_users)

    async def run(self) -> None:
        spec, sandbox_id = self._pod.spec, self._start.sandbox_id
        needed = {mount.name for mount in self._start.container.volumeMounts}
        for container in (*spec.initContainers, *spec.containers):
            requests = [
                (fill, mount)
                for fill in options.fills(self._pod, container)
                if (mount := volume_fills.mount_of(container, fill)) is not None
            ]
            if needed.isdisjoint(mount.name for _, mount in requests):
                continue
            record = self._directory / DIRECTORY / container.name
            if await asyncio.to_thread(_read, record) == sandbox_id:
                continue
            await mounter.remount_missing(self._pod, self._directory, self._deps.volume_sources)
            for fill, mount in requests:
                await self._apply(container, fill, mount)
            await asyncio.to_thread(_write, record, sandbox_id)

    async def _apply(
        self, container: core.Container, fill: VolumeFill, mount: core.VolumeMount
    ) -> None:
        path = (await asyncio.to_thread(mounter.paths, self._pod, self._directory))[mount.name]
        try:
            with contextlib.ExitStack() as stack:
                opening = subpaths.opened(path, "" if fill.seed else mount.subPath)
                volume = await run_to_end(lambda: stack.enter_context(opening))
                if not await run_to_end(partial(tree_copies.is_directory, volume)):
                    return
                if fill.seed:
                    await self._seed(container, fill.seed, mount.name, volume)
                elif fill.assets:
                    await self._update_assets(fill.path, fill.assets, volume)
                elif fill.owner:
                    await run_to_end(partial(fills.give_if_new, self.copier, volume, *fill.owner))
                elif await run_to_end(partial(fills.needs_fill, volume)):
                    async with self._view(await self._image_of(container), container.image) as root:
                        work = partial(_fill, self.copier, root, fill.path, volume)
                        await self._when_free(work, volume)
        # A path with a null byte raises ValueError.
        except (OSError, ValueError, VolumeError, ContainerRuntimeError) as error:
            reason = getattr(error, "strerror", None) or error
            raise OSError(f"the volume at {fill.path} could not be filled: {reason}") from None

    async def _seed(self, container: core.Container, seed: str, name: str, volume: int) -> None:
        is_writer = any(each.name == name and not each.readOnly for each in container.volumeMounts)
        owner = None
        if is_writer and not await run_to_end(partial(tree_copies.exists, fills.OWNED, volume)):
            owner = await self._user_of(container)
        if owner is None and not await run_to_end(partial(fills.needs_seed, volume)):
            return
        holder = self._holder_of(seed)
        async with self._view(await self._pull(holder), holder.image) as root:
            await self._when_free(partial(_seed, self.copier, root, volume, owner), volume)

    async def _update_assets(self, path: str, source: AssetSource, volume: int) -> None:
        kept = [await self._earlier_files(image, path) for image in source.kept]
        unknown = () if await run_to_end(partial(assets.has_record, volume)) else source.older
        older = [await self._earlier_files(image, path) or {} for image in unknown]
        holder = self._holder_of(source.volume)
        async with self._view(await self._pull(holder), holder.image) as root:
            work = partial(assets.update, self.copier, root, path, volume, kept=kept, older=older)
            taken = await self._when_free(work, volume)
        if taken:
            listed = phrases.join_first([ascii(name)[1:-1] for name in taken], 5)
            message = (
                f"the volume at {path} keeps its own {listed}, which a program may have written."
                " Delete what should come from the image with the next release"
            )
            self._report("Warning", ASSETS_KEPT, message)

    async def _earlier_files(self, name: str, path: str) -> image_folders.FolderListing | None:
        """Return what an image has at a path, or None unless it is here and the pod may use it."""
        holder = core.Container(name=_VIEW, image=name, imagePullPolicy="Never")
        with contextlib.suppress(_ImageUnavailableError):
            async with self._view(await self._pull(holder), name) as root, self._copies:
                work = partial(image_folders.read, root, path, self.copier.check)
                with inodes.ignoring(errno.EFBIG):
                    return await run_to_end(work, self.copier.stop.set)
        return None

    def _holder_of(self, volume: str) -> core.Container:
        """Return a container that has the image of one of the pod's image volumes."""
        volumes = self._pod.spec.volumes
        source = next(each.volumeSource.image for each in volumes if each.name == volume)
        return core.Container(
            name=volume, image=source.reference, imagePullPolicy=source.pullPolicy
        )

    async def _user_of(self, container: core.Container) -> tuple[int, int] | None:
        """Return the user and group as whom a container starts, or None if that is root."""
        image = await self._image_of(container)
        user = security.starting_user(self._pod, container, image)
        if user.partition(":")[0] == "0":
            return None
        async with self._view(image, container.image) as root:
            found = (await run_to_end(partial(account_files.read, root))).find(user)
        return (found.uid, found.gid) if found and found.uid else None

    async def _when_free(self, work: Callable[[], _Result], volume: int) -> _Result:
        """Run `work` in a thread, and repeat it for as long as another pod holds the volume."""
        progress, since = None, 0.0
        while not self.copier.stop.is_set():
            try:
                async with self._copies:
                    return await run_to_end(work, self.copier.stop.set)
            except fills.VolumeBusyError as busy:
                if busy.script_progress is None or busy.script_progress != progress:
                    progress, since = busy.script_progress, time.monotonic()
                elif time.monotonic() >= since + SCRIPT_SILENCE_S:
                    await run_to_end(partial(fills.abandon_script, volume))
                    progress = None
            await asyncio.sleep(POLL_S)
        raise OSError(errno.ECANCELED, os.strerror(errno.ECANCELED))

    async def _image_of(self, container: core.Container) -> RuntimeImage:
        if container.name == self._start.container.name:  # Its pull has just succeeded.
            return await self._status(container.image)
        return await self._pull(container)

    async def _pull(self, container: core.Container) -> RuntimeImage:
        """Return an image by its pull policy, which also checks that the pod may use it."""
        event = await self._images.ensure(self._pod, container, self._report)
        if isinstance(event, events.ImageFailed):
            raise _ImageUnavailableError(event.reason, event.message)
        return await self._status(container.image)

    async def _status(self, name: str) -> RuntimeImage:
        image = await self._deps.runtime.image_status(
            image_on_node(self._pod.metadata.namespace, name)
        )
        if image is None:
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_FOUND, f'image "{name}" is gone')
        return image

    @contextlib.asynccontextmanager
    async def _view(self, image: RuntimeImage, name: str) -> AsyncIterator[Path]:
        """Provide the root of an image's files. The pod's cleanup releases what a crash leaves."""
        runtime, uid = self._deps.runtime, self._pod.metadata.uid
        root = self._directory / "volumes" / image_volumes.FOLDER / _VIEW
        if await asyncio.to_thread(root.exists):  # A killed agent may have left another image.
            await image_volumes.release_view(runtime, uid, root)
        try:
            await image_volumes.view(runtime, image.id, uid, root)
            await self._images.check_origins([name])
            yield root
        finally:
            await image_volumes.release_view(runtime, uid, root)
            with contextlib.suppress(FileNotFoundError):
                await asyncio.to_thread(root.rmdir)


def _fill(copier: tree_copies.TreeCopier, root: Path, path: str, volume: int) -> None:
    if fills.needs_fill(volume):
        with image_folders.opened(root, path) as source:
            fills.fill(copier, source, volume)


def _seed(
    copier: tree_copies.TreeCopier, root: Path, volume: int, owner: tuple[int, int] | None
) -> None:
    with inodes.opened(root / SEEDED_PATH) as source:
        if fills.needs_seed(volume):
            fills.seed(copier, source, volume)
        if owner:
            fills.give_seeded(copier, source, volume, *owner)


def _read(record: Path) -> str:
    try:
        return record.read_text(errors="replace")
    except FileNotFoundError:
        return ""


def _write(record: Path, sandbox_id: str) -> None:
    """Record a fill. It needs no flush, because no sandbox outlives a crash of the machine."""
    record.parent.mkdir(exist_ok=True)
    record.write_text(sandbox_id)
