"""Decides which values the change history must not store.

The values of Secrets are never stored. People also put credentials into environment variables,
ConfigMaps and custom resources, so the history hides whatever is named or looks like one. That is
a heuristic, which prefers hiding too much.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.system.text.redaction import is_secret_name, may_hold_credential

__all__ = ["is_secret", "is_secret_name"]

_REFERENCES = ("image", "name", "secretName")
"""The fields that name another thing, such as the image "token-service:1"."""
_PUBLIC_IN_SECRETS = (
    "type",
    "immutable",
    "metadata.labels.",
    "metadata.finalizers",
    "metadata.ownerReferences",
)


def is_secret(resource: str, path: str, values: tuple[str, ...], *, has_secret_name: bool) -> bool:
    """Return whether the values of a field must be hidden.

    `has_secret_name` says whether `is_secret_name` holds for the field or for one that contains it.
    """
    if resource == "secrets":
        return not path.startswith(_PUBLIC_IN_SECRETS)
    if path.startswith("binaryData.") or resource == "placedobjects.holdfast.dev":
        return True
    if path.rpartition(".")[2] in _REFERENCES and not path.startswith("data."):
        return False
    return has_secret_name or any(map(may_hold_credential, values))
