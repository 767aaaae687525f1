"""Builds, names and finds the immutable copies of one workload's ConfigMaps and Secrets.

Contents are compared and never hashed, so that no name reveals anything about a Secret. A copy has
none of its source's labels and annotations, so that no deployment tool takes it for its own.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from itertools import count
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.objects import configuration, owners
from holdfast.api.objects.configuration import COPY_OF, SourceKey

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

PREFIX_CHARACTERS_MAX = 200
SUFFIX_CHARACTERS = 10


def origin_of(entry: CacheEntry) -> tuple[str, str]:
    """Return a copy's source name and its workload as "KIND/NAME". Both are "" for a non-copy."""
    source, _, workload = entry.message.metadata.annotations.get(COPY_OF, "").partition(" for ")
    return source, workload


def workload_label(resource: str, name: str) -> str:
    """Return a workload as `origin_of` does."""
    return f"{kinds.by_resource(resource).singular}/{name}"


class CopySet:
    """The copies of one workload during one reconcile."""

    def __init__(self, view: ClusterView, workload: CacheEntry, keys: Iterable[SourceKey]) -> None:
        self._view = view
        self._workload = workload
        entries = ((key, view.get(key[0], workload.key.namespace, key[1])) for key in sorted(keys))
        self.existing = {key: entry for key, entry in entries if entry is not None}
        self.missing: dict[SourceKey, Any] = {}
        """The copies that `copy_of` has named, and that must be created."""
        self.owner = owners.controller_reference(
            kinds.by_resource(workload.key.resource), workload.message
        )
        """The owner reference of each copy."""

    def source_name(self, key: SourceKey) -> str:
        """Return the name of the object that a name in the template stands for."""
        return origin_of(self.existing[key])[0] if key in self.existing else key[1]

    def copy_of(self, source: CacheEntry, keys: frozenset[str] | None, preferred: str) -> str:
        """Return the name of a copy with the source's content, which is `preferred` if possible."""
        resource, namespace, source_name = source.key
        content = configuration.content_of(source.message, keys)
        for key in sorted(self.existing, key=lambda key: key[1] != preferred):
            is_of_source = key[0] == resource and self.source_name(key) == source_name
            if is_of_source and configuration.content_of(self.existing[key].message) == content:
                return key[1]
        workload = workload_label(self._workload.key.resource, self._workload.key.name)
        # The same source gives the same name, so a copy that was deleted comes back under it.
        seed = (workload, source.message.metadata.uid, source.revision, sorted(keys or ()))
        candidates = (_name(source_name, repr((*seed, attempt))) for attempt in count())
        name = next(n for n in candidates if self._view.get(resource, namespace, n) is None)
        content.immutable = True
        content.metadata.name, content.metadata.namespace = name, namespace
        content.metadata.annotations[COPY_OF] = f"{source_name} for {workload}"
        content.metadata.ownerReferences.append(self.owner)
        self.missing[resource, name] = content
        return name


def _name(source_name: str, seed: str) -> str:
    suffix = hashlib.sha256(seed.encode()).hexdigest()[:SUFFIX_CHARACTERS]
    return f"{source_name[:PREFIX_CHARACTERS_MAX].rstrip('.-')}-{suffix}"
