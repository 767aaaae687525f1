"""Finds the places where a pod spec reads a ConfigMap or a Secret: env, envFrom and volumes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

CONFIG_MAPS, SECRETS = "configmaps", "secrets"
ROOT_CA = "kube-root-ca.crt"
"""The ConfigMap that the cluster itself maintains in every namespace."""


class SourceUse(NamedTuple):
    """One place where a pod spec reads a ConfigMap or a Secret."""

    resource: str
    holder: Any
    """The message in the pod spec that holds the object's name."""
    field: str
    """The field of `holder` that holds the name."""
    keys: tuple[str, ...]
    """The keys that are read. Empty means all of them."""
    optional: bool

    @property
    def name(self) -> str:
        """The name of the ConfigMap or Secret."""
        return str(getattr(self.holder, self.field))


def source_uses(spec: core.PodSpec) -> Iterator[SourceUse]:
    """Yield every use of a ConfigMap or Secret, except for `ROOT_CA`."""
    for resource, reference, keys in _named_references(spec):
        holder = reference.localObjectReference
        if holder.name and (resource, holder.name) != (CONFIG_MAPS, ROOT_CA):
            yield SourceUse(resource, holder, "name", keys, reference.optional)
    for volume in spec.volumes:
        secret = volume.volumeSource.secret
        if secret.secretName:
            yield SourceUse(SECRETS, secret, "secretName", _item_keys(secret), secret.optional)


def keys_of(source: Any) -> list[str]:
    """Return the keys of a ConfigMap or Secret, including those that a manifest has yet to send."""
    return [*source.data, *getattr(source, "binaryData", ()), *getattr(source, "stringData", ())]


def _named_references(spec: core.PodSpec) -> Iterator[tuple[str, Any, tuple[str, ...]]]:
    for container in (*spec.initContainers, *spec.containers):
        for variable in container.env:
            if variable.HasField("valueFrom"):
                value = variable.valueFrom
                yield CONFIG_MAPS, value.configMapKeyRef, (value.configMapKeyRef.key,)
                yield SECRETS, value.secretKeyRef, (value.secretKeyRef.key,)
        for env_from in container.envFrom:
            yield CONFIG_MAPS, env_from.configMapRef, ()
            yield SECRETS, env_from.secretRef, ()
    for volume in spec.volumes:
        source = volume.volumeSource
        yield CONFIG_MAPS, source.configMap, _item_keys(source.configMap)
        for projection in source.projected.sources:
            yield CONFIG_MAPS, projection.configMap, _item_keys(projection.configMap)
            yield SECRETS, projection.secret, _item_keys(projection.secret)


def _item_keys(source: Any) -> tuple[str, ...]:
    return tuple(item.key for item in source.items)
