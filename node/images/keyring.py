"""Select the credentials from a pod's imagePullSecrets that match an image.

This follows the kubelet's keyring (pkg/credentialprovider/keyring.go). An entry names a registry,
where `*` matches within one label of the host, and optionally a path prefix. Matching entries are
tried in order, longest first. Error messages never include the contents of a Secret.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import fnmatch
import json
from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import unquote, urlsplit

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.values import names
from holdfast.runtime.interface import RegistryCredentials

# The data key that holds the Docker configuration, by Secret type.
_KEYS = {
    "kubernetes.io/dockerconfigjson": ".dockerconfigjson",
    "kubernetes.io/dockercfg": ".dockercfg",
}


def credentials_for(image: str, secrets: Iterable[core.Secret]) -> tuple[RegistryCredentials, ...]:
    """Return the credentials to try for an image, in order.

    An empty result means an anonymous pull. Secrets that are not of a Docker config type are
    skipped. Raises ValueError that names a malformed Secret.
    """
    by_registry: dict[str, list[RegistryCredentials]] = {}
    for secret in secrets:
        for registry, credentials in _entries(secret):
            by_registry.setdefault(registry, []).append(credentials)
    repository = names.image_repository(image)
    matches = [
        credential
        for registry in sorted(by_registry, reverse=True)
        if _registry_matches(registry, repository)
        for credential in by_registry[registry]
    ]
    if not matches and repository.startswith(f"{names.HUB}/"):
        matches = by_registry.get(names.HUB_KEY, [])
    return tuple(dict.fromkeys(matches))


def _entries(secret: core.Secret) -> Iterator[tuple[str, RegistryCredentials]]:
    """Yield the host and path of each registry in a Secret, with its credentials."""
    data = secret.data.get(_KEYS.get(secret.type, ""), b"")
    if not data:
        return
    try:
        tree = json.loads(data)
        entries = tree.get("auths") if secret.type.endswith("json") else tree
        for registry, entry in (entries or {}).items():
            credentials = _credentials(entry)
            if (key := _registry_key(registry)) is not None:
                yield key, credentials
    except (ValueError, AttributeError, TypeError):
        message = f'secret "{secret.metadata.name}" does not hold registry credentials'
        raise ValueError(message) from None


def _credentials(entry: Any) -> RegistryCredentials:
    auth = entry.get("auth") or ""
    if not auth:
        credentials = RegistryCredentials(entry.get("username") or "", entry.get("password") or "")
        if not all(isinstance(text, str) for text in credentials):
            raise ValueError("username and password must be strings")
        return credentials
    text = auth.strip().replace("\r", "").replace("\n", "")  # Go's decoder skips line breaks.
    padded = text + "=" * (-len(text) % 4)
    username, colon, password = base64.b64decode(padded, validate=True).decode().partition(":")
    if not colon:
        raise ValueError("auth is not base64(username:password)")
    return RegistryCredentials(username, password)


def _registry_key(registry: str) -> str | None:
    """Return the host and path of a registry address, or None if it is invalid.

    A leading /v1/ or /v2/ names the protocol version and is not part of the path.
    """
    if not registry.startswith(("https://", "http://")):
        registry = f"https://{registry}"
    try:
        parsed = urlsplit(registry)
    except ValueError:
        return None
    path = unquote(parsed.path)
    if path.startswith(("/v1/", "/v2/")):
        path = path[3:]
    host = parsed.netloc.rpartition("@")[2]
    return host + ("" if path == "/" else path)


def _registry_matches(registry: str, repository: str) -> bool:
    """Return whether the registry entry `registry` matches a repository."""
    host, slash, path = registry.partition("/")
    image_host, _, rest = repository.partition("/")
    host, _, port = host.partition(":")
    image_host, _, image_port = image_host.partition(":")
    parts, image_parts = host.split("."), image_host.split(".")
    return (
        port == image_port
        and len(parts) == len(image_parts)
        and f"/{rest}".startswith(slash + path)
        and all(map(fnmatch.fnmatchcase, image_parts, parts))
    )
