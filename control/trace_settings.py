"""The tracing flags of `holdfast control`, and the OTEL_EXPORTER_OTLP_* environment variables."""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import click

HTTP, GRPC = "http/protobuf", "grpc"
GATEWAY_RATIO = 0.01
TIMEOUT_MS = 10_000
_HEADER = re.compile(r"([-_.a-z0-9]+)=([ -~]*)")
_FLAGS = (
    click.option(
        "--tracing/--no-tracing",
        default=True,
        show_default=True,
        envvar="HOLDFAST_TRACING",
        help="Record the steps of changes for `holdfast trace`.",
    ),
    click.option(
        "--otlp-endpoint",
        default="",
        metavar="URL",
        help="An OpenTelemetry collector for traces. Default: $OTEL_EXPORTER_OTLP_ENDPOINT.",
    ),
    click.option(
        "--otlp-protocol",
        type=click.Choice([HTTP, GRPC]),
        help=f"The collector's protocol. Default: $OTEL_EXPORTER_OTLP_PROTOCOL, or {HTTP}.",
    ),
    click.option(
        "--otlp-headers-file",
        type=click.Path(path_type=Path),
        help="A file with a NAME=VALUE header for the collector on each line.",
    ),
    click.option(
        "--gateway-trace-ratio",
        type=float,
        default=GATEWAY_RATIO,
        show_default=True,
        envvar="HOLDFAST_GATEWAY_TRACE_RATIO",
        help="The share of requests without a sampled traceparent that the gateway traces.",
    ),
)


@dataclass(frozen=True, slots=True)
class CollectorSettings:
    """How to reach an OpenTelemetry collector, and what to send it."""

    url: str
    """With HTTP, it includes the path."""
    protocol: str = HTTP
    headers: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    ca_file: str = ""
    """The CA of the collector's certificate, or "" for the system's CAs."""
    timeout_s: float = TIMEOUT_MS / 1000
    gateway_ratio: float = GATEWAY_RATIO


def add_flags(command: Callable[..., None]) -> Callable[..., None]:
    """Add the tracing flags to a click command."""
    for option in reversed(_FLAGS):
        command = option(command)
    return command


def pop_collector(flags: dict[str, Any], environ: Mapping[str, str]) -> CollectorSettings | None:
    """Remove the collector's flags from `flags`, and return its settings, or None if there is none.

    Raises a ValueError that names an invalid flag or variable.
    """

    def variable(name: str) -> str:
        specific = environ.get(f"OTEL_EXPORTER_OTLP_TRACES_{name}")
        return specific or environ.get(f"OTEL_EXPORTER_OTLP_{name}", "")

    endpoint, headers_file = flags.pop("otlp_endpoint", ""), flags.pop("otlp_headers_file", None)
    protocol = flags.pop("otlp_protocol", None) or variable("PROTOCOL") or HTTP
    ratio = flags.pop("gateway_trace_ratio", GATEWAY_RATIO)
    if not 0 <= ratio <= 1:
        raise ValueError(f"--gateway-trace-ratio must be between 0 and 1, not {ratio}")
    if not (url := endpoint or variable("ENDPOINT")):
        return None
    _check_url("--otlp-endpoint" if endpoint else "OTEL_EXPORTER_OTLP_ENDPOINT", url)
    if protocol not in (HTTP, GRPC):
        raise ValueError(f'OTEL_EXPORTER_OTLP_PROTOCOL must be {HTTP} or {GRPC}, not "{protocol}"')
    is_complete = not endpoint and environ.get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
    if protocol == HTTP and not is_complete:
        parts = urlsplit(url)
        path = parts.path.rstrip("/").removesuffix("/v1/traces")
        url = parts._replace(path=f"{path}/v1/traces").geturl()
    timeout_ms = variable("TIMEOUT") or str(TIMEOUT_MS)
    if not re.fullmatch(r"[1-9][0-9]{0,6}", timeout_ms):
        raise ValueError("OTEL_EXPORTER_OTLP_TIMEOUT must be a positive number of milliseconds")
    if ca_file := variable("CERTIFICATE"):
        try:
            ssl.create_default_context(cafile=ca_file)
        except OSError as error:
            raise ValueError(f"OTEL_EXPORTER_OTLP_CERTIFICATE: {error.strerror}") from None
    items = [unquote(item) for item in variable("HEADERS").split(",")]
    headers = _headers("OTEL_EXPORTER_OTLP_HEADERS", items)
    if headers_file is not None:
        try:
            lines = headers_file.read_text(errors="replace").splitlines()
        except OSError as error:
            raise ValueError(f"--otlp-headers-file {headers_file}: {error.strerror}") from None
        headers |= _headers("--otlp-headers-file", lines)
    timeout_s = int(timeout_ms) / 1000
    return CollectorSettings(url, protocol, tuple(headers.items()), ca_file, timeout_s, ratio)


def _check_url(source: str, url: str) -> None:
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError(f"{source} must be a URL such as http://jaeger.example:4318")
    if "@" in parts.netloc:
        raise ValueError(f"{source} must not contain credentials: use --otlp-headers-file")


def _headers(source: str, items: list[str]) -> dict[str, str]:
    """Parse NAME=VALUE items. An error does not quote the item, which may be a secret."""
    headers = {}
    for number, item in enumerate(items, 1):
        name, equals, value = item.partition("=")
        if match := _HEADER.fullmatch(f"{name.strip().lower()}{equals}{value.strip()}"):
            headers[match[1]] = match[2]
        elif item.strip():
            raise ValueError(f"{source}: header {number} must be NAME=VALUE in printable ASCII")
    return headers
