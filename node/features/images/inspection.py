"""Pulls an image at the leader's request, and reports what a release needs to know about it."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import posixpath
import re
from collections.abc import AsyncIterator, Iterable
from functools import partial
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING

import orjson

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.image_pulls_pb2 import ImagePullRequest, PulledFolder, PulledImage
from holdfast.api.values import names
from holdfast.node.images import image_volumes
from holdfast.node.machine import events
from holdfast.node.volumedata import image_folders
from holdfast.node.volumedata.threads import run_to_end
from holdfast.node.volumes import account_files
from holdfast.node.volumes.files import VolumeError
from holdfast.runtime.interface import ContainerRuntimeError
from holdfast.system.files import accounts

if TYPE_CHECKING:
    from holdfast.node.dependencies import NodeDependencies
    from holdfast.node.images.puller import ImagePuller

DIRECTORY = "image-inspection"
"""Where an image is mounted, in the agent's directory, while its files are read."""
RESULT_BYTES_MAX = 32 << 10
"""The limit on what an image declares, which every release of it stores."""
_PLACEHOLDERS = (".gitignore", ".gitkeep", ".keep", ".empty", ".placeholder", ".DS_Store")
"""The files that only keep a directory in Git, or got there by accident."""
_WEB_SUFFIXES = (".css", ".js", ".mjs", ".html", ".htm", ".wasm")
_COUNT_MAX = 2**31 - 1
_EXPOSE = re.compile(r"(?:.*#\(nop\) +)?EXPOSE (.*)")
_PORT = re.compile("[1-9][0-9]{0,4}")


class ImageInspector:
    """Serves the ImagePullRequests of one agent."""

    def __init__(self, deps: NodeDependencies, puller: ImagePuller) -> None:
        self._runtime, self._puller = deps.runtime, puller
        self._directory = deps.node_context.data / DIRECTORY
        self._owner = f"{DIRECTORY}-{deps.node_context.node_name}"
        self._mounting = asyncio.Lock()

    async def pull(self, request: ImagePullRequest) -> PulledImage:
        """Return an image once it is here. Raises ApiError, ContainerRuntimeError or OSError."""
        pod, image = core.Pod(), request.image
        pod.metadata.namespace = request.namespace
        container = core.Container(image=image, imagePullPolicy=request.policy)
        secrets = [*map(core.Secret.FromString, request.secrets)]
        event = await self._puller.ensure(pod, container, lambda *_: None, secrets=secrets)
        if isinstance(event, events.ImageFailed):
            is_transient = event.reason == "ImageInspectError"
            raise ApiError(Reason.UNAVAILABLE if is_transient else Reason.NOT_FOUND, event.message)
        status = await self._runtime.image_status(names.image_on_node(request.namespace, image))
        if status is None:
            raise ApiError(Reason.UNAVAILABLE, f"{image} was removed right after its pull")
        await self._puller.check_origins([image])
        config = await self._runtime.image_config(status.id)
        result = await asyncio.to_thread(describe, config)
        result.id = status.id
        result.digests.extend(self._puller.registry_digests(image, status))
        user = request.user or request.numeric_user or _user_of(config)
        if request.user:
            describe_user(result, await self._read_accounts(status.id), user, is_requested=True)
        elif request.own_user and not user:
            result.user = "0:0"
        elif request.own_user or user.partition(":")[2]:
            with contextlib.suppress(ContainerRuntimeError):  # Not every runtime shows the files.
                database = await self._read_accounts(status.id)
                is_own = not request.numeric_user
                describe_user(result, database, user, is_requested=request.own_user, is_own=is_own)
        if request.folders:
            with contextlib.suppress(ContainerRuntimeError):
                async with self._view(status.id) as root:
                    work = partial(describe_folders, root, request.folders, config)
                    result.folders.extend(await run_to_end(work))
        return result

    async def _read_accounts(self, image_id: str) -> accounts.UserDatabase:
        """Return an image's /etc/passwd and /etc/group."""
        async with self._view(image_id) as root:
            return await asyncio.to_thread(account_files.read, root)

    @contextlib.asynccontextmanager
    async def _view(self, image_id: str) -> AsyncIterator[Path]:
        root = self._directory / "volumes" / image_volumes.FOLDER / "root"
        async with self._mounting:
            # A killed agent may have left another image there.
            await image_volumes.release(self._runtime, self._owner, self._directory)
            try:
                await image_volumes.view(self._runtime, image_id, self._owner, root)
                yield root
            finally:
                await image_volumes.release(self._runtime, self._owner, self._directory)


def describe(config: bytes) -> PulledImage:
    """Return what an image's configuration declares. Raises ApiError."""
    try:
        image = orjson.loads(config)
        settings = image.get("config") or {}
        ports = _ports(text.removesuffix("/tcp") for text in settings.get("ExposedPorts") or ())
        history = [entry.get("created_by") or "" for entry in image.get("history") or ()]
        check = settings.get("Healthcheck") or {}
        kind, *words = check.get("Test") or ["NONE"]
        result = PulledImage(
            ports=ports,
            http_ports=_http_ports(ports, settings.get("Env") or (), history),
            volumes=sorted(settings.get("Volumes") or ()),
            health_check={"CMD": words, "CMD-SHELL": ["/bin/sh", "-c", *words]}.get(kind, ()),
            health_interval_s=_seconds(check.get("Interval")),
            health_timeout_s=_seconds(check.get("Timeout")),
            health_retries=min(max(0, check.get("Retries") or 0), _COUNT_MAX),
            health_start_period_s=_seconds(check.get("StartPeriod")),
            health_start_interval_s=_seconds(check.get("StartInterval")),
        )
    except (ValueError, TypeError, AttributeError):
        raise ApiError(Reason.BAD_REQUEST, "the image's configuration is malformed") from None
    if result.ByteSize() > RESULT_BYTES_MAX:
        message = f"the image's ports, volumes and health check exceed {RESULT_BYTES_MAX} bytes"
        raise ApiError(Reason.TOO_LARGE, message)
    return result


def describe_folders(root: Path, paths: Iterable[str], config: bytes) -> list[PulledFolder]:
    """Summarize some directories of the image whose files are at `root`. This blocks."""
    working = PurePosixPath(
        str((orjson.loads(config).get("config") or {}).get("WorkingDir") or "/")
    )
    folders = []
    for path in paths:
        try:
            listing = image_folders.read(root, path)
        except (OSError, ValueError, VolumeError):  # A path with a null byte raises ValueError.
            continue
        files = {
            name: entry.content
            for name, entry in listing.items()
            if entry.content != image_folders.DIRECTORY
            if posixpath.basename(name) not in _PLACEHOLDERS
        }
        text = "".join(f"{name}\0{content}\0" for name, content in files.items())
        folders.append(
            PulledFolder(
                path=path,
                digest=hashlib.sha256(os.fsencode(text)).hexdigest()[:32] if files else "",
                has_web_files=any(name.endswith(_WEB_SUFFIXES) for name in files),
                has_program=bool(files) and working.is_relative_to(path),
            )
        )
    return folders


def describe_user(
    result: PulledImage,
    database: accounts.UserDatabase,
    user: str,
    *,
    is_requested: bool,
    is_own: bool = False,
) -> None:
    """Fill in the user of a container, which `is_own` if the image has named it.

    In Docker, USER:GROUP has no other group. A runtime adds those of /etc/group, and CRI reports an
    image's user without its group, so that one comes from /etc/passwd.
    """
    found, alone = database.find(user), database.find(user.partition(":")[0])
    if found and alone and user.partition(":")[2]:
        result.only_group = bool({*alone.groups} - {found.gid}) or (
            is_own and alone.gid != found.gid
        )
    if found and (is_requested or result.only_group):
        result.user = f"{found.uid}:{found.gid}"


def _user_of(config: bytes) -> str:
    """Return the USER of a configuration that `describe` has accepted."""
    return str((orjson.loads(config).get("config") or {}).get("User") or "")


def _seconds(nanoseconds: int | None) -> int:
    return min(max(0, -(-(nanoseconds or 0) // 10**9)), _COUNT_MAX)


def _ports(texts: Iterable[str]) -> list[int]:
    return sorted({int(text) for text in texts if _PORT.fullmatch(text) and int(text) < 65536})


def _http_ports(exposed: list[int], variables: Iterable[str], history: list[str]) -> list[int]:
    """The last EXPOSE instructions are the user's own, whereas earlier ones may be a base's."""
    named = _ports([dict(each.partition("=")[::2] for each in variables).get("PORT", "")])
    if named and (not exposed or named[0] in exposed):
        return named
    own: set[int] = set()
    for instruction in reversed(history):
        if match := _EXPOSE.match(instruction):
            own |= {*exposed}.intersection(_ports(re.findall("[0-9]+", match[1])))
        elif own:
            break
    return sorted(own) or exposed
