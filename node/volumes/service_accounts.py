"""Supply a pod's bound service account tokens and the standard service account files.

A token is read back from its volume and replaced once most of its lifetime has passed. No other
state is needed, so a restarted agent reuses the existing tokens. While the control plane is
unreachable, the old token is used until it expires.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.authentication.v1 import authentication_pb2
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.pods.defaults import SERVICE_ACCOUNT
from holdfast.api.objects.storage.tokens import TOKEN_S
from holdfast.api.tls import token_lifetimes
from holdfast.node.volumes import atomic_writer, files, ownership
from holdfast.node.volumes.files import VolumeError, VolumeFile

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.node.object_cache import NodeObjectCache

REPLACED_AFTER = 0.8
"""The fraction of its lifetime after which a token is replaced, as in the kubelet."""
REPLACED_AFTER_S = 24 * 3600
"""The maximum age of a token before it is replaced, as in the kubelet."""
TOKEN = "token"  # noqa: S105  # This is a file name.


def directory(of_pod: Path) -> Path:
    """Return the directory of the service account files, given the pod's directory."""
    return of_pod / "volumes" / "service-account" / "files"


async def standard_files(
    pod: core.Pod, volume: Path, objects: NodeObjectCache
) -> dict[str, VolumeFile]:
    """Return the token, ca.crt and namespace files for the directory `volume`.

    Raises ApiError, VolumeError or OSError.
    """
    token = await get_token(pod, "", TOKEN_S, (volume, TOKEN), objects)
    return {
        TOKEN: ownership.token_file(pod, token, files.DEFAULT_MODE),
        "ca.crt": VolumeFile(objects.ca_pem, files.DEFAULT_MODE),
        "namespace": VolumeFile(pod.metadata.namespace.encode(), files.DEFAULT_MODE),
    }


async def get_token(
    pod: core.Pod,
    audience: str,
    lifetime_s: int,
    token_location: tuple[Path, str],
    objects: NodeObjectCache,
    clock: Callable[[], float] = time.time,
) -> bytes:
    """Return a token for the pod's service account. An empty `audience` means the cluster's API.

    `token_location` is the volume's directory and the token's path in it. A token found there is
    returned unless it is due for replacement. Raises ApiError, VolumeError or OSError.
    """
    existing = atomic_writer.read(*token_location) or b""
    text = existing.decode(errors="replace")
    issued_at, expires_at = token_lifetimes.unverified_validity(text)
    nominal_expiry = token_lifetimes.nominal_expiry(text)
    now = clock()
    replace_at = issued_at + min((nominal_expiry - issued_at) * REPLACED_AFTER, REPLACED_AFTER_S)
    has_old_key = token_lifetimes.unverified_key_id(text) == objects.old_token_key
    if issued_at <= now < replace_at and not has_old_key:
        return existing
    try:
        return await _request_token(pod, audience, lifetime_s, objects)
    except ApiError as error:
        if now < expires_at:
            return existing
        name = pod.spec.serviceAccountName or SERVICE_ACCOUNT
        if error.reason is Reason.NOT_FOUND and error.name == name:
            raise VolumeError(f'service account "{name}" not found') from None
        raise


async def _request_token(
    pod: core.Pod, audience: str, lifetime_s: int, objects: NodeObjectCache
) -> bytes:
    spec = authentication_pb2.TokenRequestSpec(expirationSeconds=lifetime_s)
    if audience:
        spec.audiences.append(audience)
    meta, bound = pod.metadata, spec.boundObjectRef
    bound.kind, bound.apiVersion, bound.name, bound.uID = "Pod", "v1", meta.name, meta.uid
    account = pod.spec.serviceAccountName or SERVICE_ACCOUNT
    return await objects.token(account, meta.namespace, spec)
