"""Defaulting and validation of a WebhookClientConfig, which names a Service or a URL.

Admission and conversion webhooks share this type. Source: pkg/util/webhook in Kubernetes'
apiserver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import SplitResult, urlsplit

from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as admission
    from holdfast.api.apiextensions.v1 import apiextensions_pb2 as extensions
    from holdfast.api.objects.field_errors import FieldErrors

    Client = admission.WebhookClientConfig | extensions.WebhookClientConfig

HTTPS = 443
_URL_FORMAT_HINT = "; desired format: https://host[/path]"
"""The suffix of errors about a URL."""


def default(client: Client) -> None:
    """Default the Service's port to 443."""
    if client.HasField("service") and not client.service.HasField("port"):
        client.service.port = HTTPS


def validate(client: Client, path: str, errors: FieldErrors) -> None:
    """Check that exactly one of a URL and a Service is given, and that it is valid."""
    if client.HasField("url") == client.HasField("service"):
        errors.required(path, "exactly one of url or service is required")
    elif client.HasField("url"):
        _validate_url(client.url, f"{path}.url", errors)
    else:
        _validate_service(client, f"{path}.service", errors)


def split_url(url: str) -> SplitResult:
    """Split a URL into its parts. Raises ValueError if it is invalid."""
    split = urlsplit(url)
    _ = split.port  # accessing the port validates it
    return split


def _validate_url(url: str, path: str, errors: FieldErrors) -> None:
    try:
        parts = split_url(url)
    except ValueError as error:
        errors.required(path, f"url must be a valid URL: {error}{_URL_FORMAT_HINT}")
        return
    if parts.scheme != "https":
        errors.invalid(
            path, parts.scheme, f"'https' is the only allowed URL scheme{_URL_FORMAT_HINT}"
        )
    if not parts.hostname:
        errors.invalid(path, "", f"host must be specified{_URL_FORMAT_HINT}")
    if "@" in parts.netloc:
        user = parts.netloc.rpartition("@")[0]
        errors.invalid(path, user, "user information is not permitted in the URL")
    if parts.fragment:
        errors.invalid(path, parts.fragment, "fragments are not permitted in the URL")
    if parts.query:
        errors.invalid(path, parts.query, "query parameters are not permitted in the URL")


def _validate_service(client: Client, path: str, errors: FieldErrors) -> None:
    service = client.service
    for name in ("name", "namespace"):
        if not getattr(service, name):
            errors.required(f"{path}.{name}")
    if violation := names.port(service.port):
        errors.invalid(f"{path}.port", service.port, f"port is not valid: {violation}")
    url_path = service.path
    if url_path in ("", "/"):
        return
    if url_path == "//":
        errors.invalid(f"{path}.path", url_path, "segment[0] may not be empty")
        return
    if not url_path.startswith("/"):
        errors.invalid(f"{path}.path", url_path, "must start with a '/'")
    for index, segment in enumerate(url_path[1:].removesuffix("/").split("/")):
        if not segment:
            errors.invalid(f"{path}.path", url_path, f"segment[{index}] may not be empty")
        elif violation := names.subdomain(segment):
            errors.invalid(f"{path}.path", url_path, f"segment[{index}]: {violation}")
