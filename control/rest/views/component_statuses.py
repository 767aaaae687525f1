"""Serve the deprecated ComponentStatuses, which `kubectl get componentstatuses` prints.

The scheduler, the controllers and the store all run in the leader. They are reported under the
names of Kubernetes' components, and are healthy if a leader confirms a linearizable read.
"""

from __future__ import annotations

import dataclasses

from holdfast.api import selectors
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import not_found
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.access.authorization import authorize
from holdfast.control.rest.messages import RestResponse
from holdfast.control.rest.objects import ResourceRequest, not_allowed
from holdfast.control.rest.responses import ResponseEncoder
from holdfast.control.store.engine import StoreError
from holdfast.control.verbs.verbs import ApiVerbs

COMPONENTS = ("controller-manager", "etcd-0", "scheduler")
_DEPRECATED = "v1 ComponentStatus is deprecated in v1.19+"


async def handle(
    verbs: ApiVerbs, encoder: ResponseEncoder, resource_request: ResourceRequest
) -> RestResponse:
    """Return the status of one component, or of all that are selected. Raises ApiError."""
    request, target = resource_request.request, resource_request.target
    kind, name = target.kind, target.name
    if request.flag("watch"):
        raise not_allowed(request, target)
    verb = "get" if name else "list"
    authorize(resource_request.identity, verb, kind.resource, name=name, view=verbs.cache)
    if name and name not in COMPONENTS:
        raise not_found(kind.resource, name)
    conditions = [await _health(verbs)]
    statuses = {
        component: core.ComponentStatus(metadata=ObjectMeta(name=component), conditions=conditions)
        for component in COMPONENTS
    }
    if name:
        reply = wire.ObjectReply(object=statuses[name].SerializeToString())
        return encoder.object_response(request, target, reply, warnings=(_DEPRECATED,))
    labels = selectors.parse_labels(request.parameter("labelSelector"))
    fields = selectors.parse_fields(request.parameter("fieldSelector"), kind)
    selected = [
        status.SerializeToString()
        for status in statuses.values()
        if labels.matches({}) and fields.matches(status)
    ]
    response = await encoder.list_response(request, target, wire.ListReply(objects=selected))
    return dataclasses.replace(response, warnings=(_DEPRECATED,))


async def _health(verbs: ApiVerbs) -> core.ComponentCondition:
    try:
        await verbs.barrier()
    except StoreError as error:
        return core.ComponentCondition(type="Healthy", status="False", error=str(error))
    return core.ComponentCondition(type="Healthy", status="True", message="ok")
