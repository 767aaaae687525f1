"""Track which pods may use an image that is already on the node without pulling it again.

An image that was pulled with credentials is available to pods with the same credentials or the same
Secret. Other pods must pull it themselves. Images that were imported, or pulled anonymously, are
available to all. This is the kubelet's NeverVerifyPreloadedImages policy.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.tls.credentials import write_private
from holdfast.api.values import names
from holdfast.node.images import keyring
from holdfast.runtime.interface import RegistryCredentials, Runtime, RuntimeImage

FILE = "image-pulls.json"
"""The name of the records in the agent's data directory."""
PUBLIC = "public"
"""The credential ID that every pod has. It marks an image that was pulled anonymously."""
SALTED = "salted"
"""Marks a namespace's image whose ID exists only on this node. No pod has this credential ID."""
CREDENTIAL_IDS_MAX = 100
"""The limit per image and repository. The oldest ID is dropped, and its pods pull again."""
INTENTS_MAX = 1000
"""The limit on intents. An intent records an authenticated pull whose result is not known yet."""

log = structlog.get_logger()


def credential_ids(
    image: str,
    secrets: Iterable[core.Secret],
    accepted_credentials: RegistryCredentials | None = None,
) -> list[str]:
    """Return IDs for the Secrets that match an image, and for their credentials.

    `accepted_credentials` restricts the result to the credentials that the registry accepted.
    Raises ValueError.
    """
    ids = []
    for secret in secrets:
        for credential in keyring.credentials_for(image, [secret]):
            if accepted_credentials in (None, credential):
                text = json.dumps([names.image_repository(image), *credential])
                ids.append(f"sha256:{hashlib.sha256(text.encode()).hexdigest()}")
                if secret.metadata.uid:
                    ids.append(f"secret:{secret.metadata.uid}")
    return ids


class PullRecords:
    """The credential IDs with which each image was pulled.

    Methods that change them raise OSError.
    """

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self._saving = asyncio.Lock()
        # Image ID → repository → credential IDs.
        self._granted: dict[str, dict[str, list[str]]] = {}
        # The image names of the authenticated pulls that are in progress, or whose result is
        # unknown because the agent was restarted during the pull.
        self._intents: list[str] = []
        self._running: list[str] = []  # The image name of each authenticated pull in progress.
        try:
            if path is not None and path.exists():
                saved = json.loads(path.read_bytes())
                self._granted, self._intents = dict(saved["granted"]), list(saved["intents"])
        except (OSError, ValueError, KeyError, TypeError) as error:
            log.warning("cannot read the record of image pulls", path=str(path), why=str(error))

    def allows(
        self, found: RuntimeImage, image: str, pod_credential_ids: Collection[str] = ()
    ) -> bool:
        """Return whether a pod with these credential IDs may use an image without pulling it.

        `found` is the image on the node, and `image` is the name by which the pod refers to it.
        """
        granted = self._granted.get(found.id)
        if granted is None:
            references = (names.image_name(image), *found.tags, *found.digests)
            return not any(name in self._intents for name in references)
        accepted = granted.get(names.image_repository(image), [])
        is_public = all(PUBLIC in ids for ids in granted.values())
        return is_public or any(
            credential_id in accepted for credential_id in (PUBLIC, *pod_credential_ids)
        )

    def may_have_salted(self) -> bool:
        """Return False if `is_salted` holds for no image."""
        return bool(self._intents) or any(
            SALTED in ids for granted in self._granted.values() for ids in granted.values()
        )

    def is_salted(self, image: RuntimeImage) -> bool:
        """Return whether an image is marked `SALTED`, or will be when its pull ends."""
        if granted := self._granted.get(image.id):
            return any(SALTED in ids for ids in granted.values())
        return any(
            tag.startswith(names.STORED_IMAGES) for tag in image.tags if tag in self._intents
        )

    def was_pulled(self, image: RuntimeImage) -> bool:
        """Return whether the agent has pulled an image, from the repository of each of its tags."""
        granted = self._granted.get(image.id, {})
        return bool(granted) and all(names.image_repository(tag) in granted for tag in image.tags)

    def was_pulled_from(self, image: RuntimeImage, name: str) -> bool:
        """Return whether the agent has pulled an image from the repository of a name."""
        return names.image_repository(name) in self._granted.get(image.id, {})

    def is_imported(self, image: RuntimeImage) -> bool:
        """Return whether an image has no record, and a name that belongs to no namespace."""
        is_shared = not all(tag.startswith(names.STORED_IMAGES) for tag in image.tags)
        return is_shared and image.id not in self._granted

    async def begin(self, image: str) -> None:
        """Record an authenticated pull before it starts.

        The pull may complete after the agent dies, and the image must not then count as public.
        """
        name = names.image_name(image)
        self._running.append(name)
        if name not in self._intents:
            self._intents = [*self._intents, name][-INTENTS_MAX:]
            await self._save()

    async def abandon(self, image: str) -> None:
        """Record that a pull for which `begin` was called has failed."""
        self._end(image)
        await self._save()

    async def grant(
        self, image_id: str, image: str, pod_credential_ids: Sequence[str], *, intended: bool
    ) -> None:
        """Record a successful pull. `intended` says whether `begin` was called for it."""
        repositories = self._granted.setdefault(image_id, {})
        repository = names.image_repository(image)
        accepted = dict.fromkeys([*repositories.get(repository, []), *pod_credential_ids])
        repositories[repository] = (
            [PUBLIC] if PUBLIC in accepted else [*accepted][-CREDENTIAL_IDS_MAX:]
        )
        if intended:
            self._end(image)
        await self._save()

    async def forget_removed(self, runtime: Runtime) -> None:
        """Drop the records of images that are gone. Raises ContainerRuntimeError."""
        # Take the IDs before listing the images, so that an image pulled meanwhile is not dropped.
        recorded = set(self._granted)
        for image_id in recorded - {image.id for image in await runtime.list_images()}:
            self._granted.pop(image_id, None)

    def _end(self, image: str) -> None:
        name = names.image_name(image)
        self._running.remove(name)
        if name not in self._running and name in self._intents:
            self._intents.remove(name)

    async def _save(self) -> None:
        if self._path is not None:
            async with self._saving:
                data = json.dumps({"granted": self._granted, "intents": self._intents})
                await asyncio.to_thread(write_private, self._path, data.encode())
