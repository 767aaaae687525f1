"""Prepares the identical pods that a controller creates in one request, without repeating the work.

A controller repeats one intent (a requested write) for each replica. The first is prepared as
usual. The others would differ from it only in their UID and in the random suffix of their name,
which cannot affect validation, so they are copies of its draft.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api import kinds
from holdfast.api.codec.protowire import first_field_end
from holdfast.api.core.v1 import core_pb2
from holdfast.api.objects import dependencies
from holdfast.control.registry.drafts import Draft, RequestContext
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.registry.metadata import generate_name
from holdfast.control.store.commands import ABSENT, Key, StoreWrite

PODS = "pods"


def is_replica(intent: Intent, key: Key, draft: Draft) -> bool:
    """Return whether `draft` may be copied for repetitions of `intent`, whose key is `key`.

    Warnings may contain the pod's name, and so may the dependencies of a pod that has no workload.
    """
    return (
        intent.resource == PODS
        and intent.verb is IntentVerb.CREATE
        and not key.name
        and draft.result is None
        and not draft.warnings
        and dependencies.is_delegated(intent.message)
    )


class ReplicaDrafter:
    """Makes copies of the draft of a new pod, for which `is_replica` holds."""

    def __init__(self, first: Draft, context: RequestContext) -> None:
        metadata_end = first_field_end(first.data)
        self._head = core_pb2.Pod.FromString(first.data[:metadata_end])
        self._metadata = self._head.metadata
        self._body = first.data[metadata_end:]
        self._namespace = first.key.namespace
        self._kind = kinds.by_resource(PODS)
        self._context = context

    def draft(self) -> Draft:
        """Return the draft of another pod, with a new name and UID."""
        name = self._metadata.name = generate_name(self._kind, self._metadata, self._context)
        self._metadata.uid = self._context.ids.uid()
        data = self._head.SerializeToString(deterministic=True) + self._body
        key = Key(PODS, self._namespace, name)
        return Draft(key, (StoreWrite(key, data, ABSENT),), data, pinned=True, retry_if_exists=True)
