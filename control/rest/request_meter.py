"""Labels REST requests and counts them for the `apiserver_*` metrics."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError
from holdfast.control.rest import paths
from holdfast.control.rest.views import older_versions
from holdfast.control.verbs import request_stats
from holdfast.control.verbs.request_stats import CONNECT, WATCH, RequestLabels, RequestStats

if TYPE_CHECKING:
    from holdfast.control.rest.http.parser import IncomingRequest

_METHODS = frozenset(("DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT"))
_KNOWN_PATHS = frozenset(
    ("/api", "/apis", "/healthz", "/livez", "/metrics", "/metrics/state", "/readyz", "/version")
)
"""The non-resource URLs that are counted separately."""
_WATCH_OPTION = re.compile(r"(?:^|&)watch(?:=(?:1|t|true)?)?(?:&|$)", re.IGNORECASE)
_WAIT_OPTION = re.compile(r"(?:^|&)wait(?:[=&]|$)")


class MeteredRequest(NamedTuple):
    """A request that has begun."""

    labels: RequestLabels
    started_at: float | None
    """None if the request's duration is not recorded."""


class RestRequestMeter:
    """Counts REST requests in `stats`. `clock` returns monotonic seconds."""

    def __init__(
        self, stats: RequestStats, find_kind: paths.FindCustomKind, clock: Callable[[], float]
    ) -> None:
        self._stats = stats
        self._find_kind = find_kind
        self._clock = clock

    def begin(self, incoming: IncomingRequest) -> MeteredRequest:
        """Count a request as active. Pass the result to `end`."""
        path, _, query = incoming.target.partition("?")
        labels = self._labels(incoming, path, query)
        self._stats.begin(labels)
        waits = query and _WAIT_OPTION.search(query)
        return MeteredRequest(labels, None if waits else self._clock())

    def end(self, request: MeteredRequest, status: int) -> None:
        """Count a request as finished. `status` is 0 if there was no response."""
        labels, started_at = request
        duration_s = None if started_at is None else self._clock() - started_at
        self._stats.end(labels, status or request_stats.CLIENT_CLOSED, duration_s)

    def _labels(self, incoming: IncomingRequest, path: str, query: str) -> RequestLabels:
        verb = incoming.method if incoming.method in _METHODS else "other"
        group, version, parts = paths.split_group_version(path) or ("", "", [])
        is_watch_path = len(parts) > 1 and parts[0] == paths.WATCH
        if verb == "GET" and (is_watch_path or (query and _WATCH_OPTION.search(query))):
            verb = WATCH
        elif "Upgrade" in incoming.headers:
            verb = CONNECT
        target = self._target(group, version, parts[1:] if is_watch_path else parts)
        if target is None:
            return RequestLabels(verb, subresource=path if path in _KNOWN_PATHS else "")
        if verb == "GET" and not target.name:
            verb = "LIST"
        elif verb == "PATCH" and "apply-patch" in incoming.headers.get("Content-Type", ""):
            verb = "APPLY"
        scope = request_stats.scope_of(verb, target.namespace, target.name)
        return request_stats.resource_labels(
            verb, target.kind, target.subresource, scope, "dryRun=All" in query
        )

    def _target(self, group: str, version: str, parts: list[str]) -> paths.ResourceTarget | None:
        """Return what a path refers to. An older API version counts as the stored one."""
        if not parts:
            return None
        if (stored := older_versions.stored_kind(group, version, parts)) is not None:
            group, version = stored.group, stored.version
        try:
            return paths.resolve_target(group, version, parts, self._find_kind)
        except ApiError:
            return None
