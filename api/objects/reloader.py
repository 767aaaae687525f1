"""Interprets the annotations of Stakater's Reloader, as its `ShouldReload` function does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from holdfast.api.objects.pods.sources import CONFIG_MAPS, SECRETS
from holdfast.system.structures.sized_caches import sized_cache

AUTO = "reloader.stakater.com/auto"
SEARCH = "reloader.stakater.com/search"
MATCH = "reloader.stakater.com/match"
IGNORE = "reloader.stakater.com/ignore"
TYPED_AUTO = {
    CONFIG_MAPS: "configmap.reloader.stakater.com/auto",
    SECRETS: "secret.reloader.stakater.com/auto",
}
NAMED = {
    CONFIG_MAPS: "configmap.reloader.stakater.com/reload",
    SECRETS: "secret.reloader.stakater.com/reload",
}
PATTERNS_MAX = 100
"""The most entries of a named list that are considered."""
PATTERN_CHARACTERS_MAX = 253

_OPT_INS = (AUTO, SEARCH, *TYPED_AUTO.values(), *NAMED.values())
_TRUE = ("1", "t", "T", "true", "True", "TRUE")  # what Go's strconv.ParseBool accepts
_RELOADED_FROM = "reloader.stakater.com/last-reloaded-from"


def is_annotated(workload: Any) -> bool:
    """Return whether the workload or its template has an annotation that can enable reloads."""
    return any(
        annotations and any(key in annotations for key in _OPT_INS)
        for annotations in (
            workload.metadata.annotations,
            workload.spec.template.metadata.annotations,
        )
    )


def has_patched(workload: Any) -> bool:
    """Return whether the template has the marks that a running Reloader leaves on a reload."""
    template = workload.spec.template
    return _RELOADED_FROM in template.metadata.annotations or any(
        variable.name.startswith("STAKATER_") and variable.name.endswith(("_CONFIGMAP", "_SECRET"))
        for container in template.spec.containers
        for variable in container.env
    )


def selects(workload: Any, resource: str, name: str, *, is_match: bool) -> bool:
    """Return whether the workload asks to be reloaded when an object that it uses changes.

    `is_match` says whether that object has the annotation `MATCH`.
    """
    excluded = workload.metadata.annotations.get(
        f"{resource}.exclude.reloader.stakater.com/reload", ""
    )
    if name in map(str.strip, excluded.split(",")):
        return False
    annotations = _effective_annotations(workload, resource)
    return (
        annotations.get(AUTO) in _TRUE
        or annotations.get(TYPED_AUTO[resource]) in _TRUE
        or (is_match and annotations.get(SEARCH) == "true")
        or any(matches(pattern, name) for pattern in patterns(workload, resource))
    )


def patterns(workload: Any, resource: str) -> list[str]:
    """Return the entries of the workload's named list, each a regular expression."""
    text = _effective_annotations(workload, resource).get(NAMED[resource], "")
    return [*filter(None, map(str.strip, text.split(",")))][:PATTERNS_MAX]


def matches(pattern: str, name: str) -> bool:
    """Return whether an entry of a named list matches a name. An invalid one matches nothing."""
    if pattern == name:
        return True
    expression = _compile(pattern) if len(pattern) <= PATTERN_CHARACTERS_MAX else None
    return expression is not None and expression.search(name) is not None


def _effective_annotations(workload: Any, resource: str) -> Mapping[str, str]:
    """Return the workload's annotations, or the template's if those say nothing of `resource`."""
    annotations: Mapping[str, str] = workload.metadata.annotations
    if not any(key in annotations for key in (AUTO, SEARCH, TYPED_AUTO[resource], NAMED[resource])):
        annotations = workload.spec.template.metadata.annotations
    return annotations


@sized_cache(256)
def _compile(pattern: str) -> Any:
    import re2

    options = re2.Options()
    options.log_errors, options.max_mem = False, 1 << 18
    try:
        return re2.compile(f"^{pattern}$", options)
    except re2.error:
        return None
