"""Reads who a kubeconfig's user is. A field that would change that is obeyed or rejected."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote

from holdfast.api.errors import ApiError, Reason

TOKEN_BYTES_MAX = 64 << 10


def token_of(user: Mapping[str, Any], owner: str, directory: Path) -> str:
    """Return a user's bearer token, or "". `directory` is the kubeconfig's. Raises ApiError."""
    for key in ("username", "password", "auth-provider"):
        if user.get(key):
            message = f"{owner}: {key} is not supported: use a token, a certificate or exec"
            raise ApiError(Reason.BAD_REQUEST, message)
    token = str(user.get("token") or "")
    if name := user.get("tokenFile"):  # As in client-go, the file wins.
        from holdfast.api.codec import decode_text

        try:
            with (directory / str(name)).open("rb") as file:
                token = decode_text(file.read(TOKEN_BYTES_MAX)).strip()
        except (OSError, ApiError) as error:
            cause = error.strerror if isinstance(error, OSError) else error.message
            raise ApiError(Reason.BAD_REQUEST, f"{owner}: cannot read {name}: {cause}") from None
    if not _fits_header(token) or (name and not token):
        raise ApiError(Reason.BAD_REQUEST, f"{owner}: the token must be one line of ASCII text")
    return token


def impersonation_of(user: Mapping[str, Any], owner: str) -> tuple[tuple[str, str], ...]:
    """Return the metadata for `as` and its related fields. Raises ApiError."""
    groups, extra = user.get("as-groups") or [], user.get("as-user-extra") or {}
    if isinstance(extra, dict) and all(
        isinstance(each, list) for each in (groups, *extra.values())
    ):
        pairs = [("user", user.get("as")), ("uid", user.get("as-uid"))]
        pairs += [("group", group) for group in groups]
        for key, values in extra.items():
            pairs += [(f"extra-{quote(str(key), safe='').lower()}", value) for value in values]
        headers = tuple((f"impersonate-{key}", str(value)) for key, value in pairs if value)
        if all(_fits_header(value) and "%" not in key for key, value in headers):
            return headers
    message = f"{owner}: as, as-groups or as-user-extra has a value that gRPC cannot carry"
    raise ApiError(Reason.BAD_REQUEST, message)


def _fits_header(text: str) -> bool:
    return text.isascii() and text.isprintable()
