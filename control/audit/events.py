"""Format a request's audit context as an audit.k8s.io/v1 Event, one JSON line per stage.

This runs on the log writer's thread, so it must not touch anything that the event loop modifies. No
client input may prevent a line from being written, so unreadable objects are omitted.
"""

from __future__ import annotations

import contextlib
import json
from datetime import UTC, datetime
from typing import Any

import orjson
from google.protobuf.message import DecodeError

from holdfast.api import codec, kinds
from holdfast.api.crd.objects import content_of
from holdfast.api.errors import ApiError
from holdfast.api.meta.v1 import meta_pb2
from holdfast.control.audit.policy import (
    AuditAttributes,
    AuditLevel,
    AuditStage,
    RequestAuditConfig,
)
from holdfast.control.audit.recording import POLICY_FAILURE, AuditContext

LINE_BYTES_MAX = 1 << 20
"""A longer event is logged without its objects, and annotated as truncated."""
AGENT_CHARACTERS_MAX = 1024
"""The length to which the user agent is truncated."""
TRUNCATED = {"audit.k8s.io/truncated": "true"}
_UNLOGGED_TYPE = "holdfast.dev/alert-receiver"
"""The type of the Secrets whose values are left out at every level."""
_UNREADABLE = (ApiError, DecodeError, ValueError)


def format_event(call: AuditContext, stage: AuditStage, now: float) -> bytes:
    """Return the event as JSON without a newline. `now` is the stage's time in Unix seconds."""
    event = _event(call, stage, now)
    text = _to_json_bytes(event)
    if len(text) > LINE_BYTES_MAX:
        for field in ("requestObject", "responseObject"):
            event.pop(field, None)
        text = _to_json_bytes(event | {"annotations": event.get("annotations", {}) | TRUNCATED})
    return text


def _to_json_bytes(event: dict[str, Any]) -> bytes:
    try:
        return orjson.dumps(event)
    except TypeError:  # a header is not valid UTF-8
        return json.dumps(event, separators=(",", ":")).encode()


def _event(call: AuditContext, stage: AuditStage, now: float) -> dict[str, Any]:
    audit_config, attributes = call.audit_config, call.attributes
    assert audit_config is not None and attributes is not None, (
        "only requests that the policy selects are logged"
    )
    event: dict[str, Any] = {
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "level": audit_config.level.word,
        "auditID": call.id,
        "stage": str(stage),
        "requestURI": call.uri,
        "verb": attributes.verb,
        "user": {} if call.caller is None else call.caller.to_user_info(),
    }
    if call.acting_as is not None:
        event["impersonatedUser"] = call.acting_as.to_user_info()
    if call.address:
        event["sourceIPs"] = [call.address]
    if call.agent:
        event["userAgent"] = call.agent[:AGENT_CHARACTERS_MAX]
    if attributes.resource:
        event["objectRef"] = _reference(attributes, call.sent)
    if stage is not AuditStage.RECEIVED:
        event["responseStatus"] = _status(call, attributes)
    if stage is AuditStage.COMPLETE and attributes.resource:
        event |= _objects(call, attributes, audit_config)
    if stage is not AuditStage.RECEIVED and call.annotations:
        event["annotations"] = _annotations(call)
    event["requestReceivedTimestamp"] = _time(call.received_at)
    event["stageTimestamp"] = _time(call.received_at if stage is AuditStage.RECEIVED else now)
    return event


def _annotations(call: AuditContext) -> dict[str, str]:
    values: dict[str, list[str]] = {}
    for key, value in call.annotations:
        values.setdefault(key, []).append(value)
    annotations = {key: ", ".join(parts) for key, parts in values.items()}
    if POLICY_FAILURE in annotations:
        annotations[POLICY_FAILURE] = f"[{annotations[POLICY_FAILURE]}]"
    return annotations


def _reference(attributes: AuditAttributes, sent: Any) -> dict[str, str]:
    """Return the event's `objectRef`. `sent` is the request message."""
    name, namespace = attributes.name, attributes.namespace
    if not name and attributes.verb == "create" and (data := getattr(sent, "object", b"")):
        with contextlib.suppress(DecodeError):
            name = meta_pb2.PartialObjectMetadata.FromString(data).metadata.name
    reference = {
        "resource": attributes.resource,
        "namespace": namespace,
        "name": name,
        "apiGroup": attributes.group,
        "apiVersion": _version(_qualified_resource(attributes)),
        "subresource": attributes.subresource,
    }
    return {key: value for key, value in reference.items() if value}


def _qualified_resource(attributes: AuditAttributes) -> str:
    """Return the resource's name with its API group, such as "deployments.apps"."""
    return f"{attributes.resource}.{attributes.group}" if attributes.group else attributes.resource


def _version(resource: str) -> str:
    """Return a resource's API version, or "" if it is unknown or custom.

    A custom resource's version is recorded in each of its objects.
    """
    try:
        return "" if kinds.is_custom(resource) else kinds.by_resource(resource).version
    except ApiError:
        return ""


def _status(call: AuditContext, attributes: AuditAttributes) -> dict[str, Any]:
    error = call.error
    if error is None:
        code = call.code or (201 if attributes.verb == "create" else 200)
        return {"metadata": {}, "code": code}
    return {
        "metadata": {},
        "status": "Failure",
        "message": error.message,
        "reason": str(error.reason),
        "code": call.code or error.code,
    }


def _objects(
    call: AuditContext, attributes: AuditAttributes, audit_config: RequestAuditConfig
) -> dict[str, Any]:
    """Return the request and response objects that the audit level asks for."""
    bodies: dict[str, Any] = {}
    sent, reply = call.sent, call.reply
    if audit_config.level >= AuditLevel.REQUEST and sent is not None:
        with contextlib.suppress(*_UNREADABLE):
            if patch := getattr(sent, "patch", b""):
                bodies["requestObject"] = orjson.loads(patch)
            elif data := getattr(sent, "object", b""):
                bodies["requestObject"] = _tree(attributes, data, audit_config)
    if audit_config.level is AuditLevel.REQUEST_RESPONSE and reply is not None:
        with contextlib.suppress(*_UNREADABLE):
            if hasattr(reply, "objects"):
                items = [_tree(attributes, data, audit_config) for data in reply.objects]
                bodies["responseObject"] = {"items": items}
            elif data := getattr(reply, "object", b""):
                bodies["responseObject"] = _tree(attributes, data, audit_config)
    return bodies


def _tree(
    attributes: AuditAttributes, data: bytes, audit_config: RequestAuditConfig
) -> dict[str, Any]:
    """Decode a protobuf-encoded object into its JSON form."""
    resource = _qualified_resource(attributes)
    if kinds.is_custom(resource):
        message: Any = kinds.message_of(resource).FromString(data)
        tree = {"metadata": codec.to_json(message.metadata), **content_of(message)}
        if message.version:
            tree["apiVersion"] = f"{attributes.group}/{message.version}"
    else:
        kind = kinds.by_resource(resource)
        type_: Any = kinds.subresource_message(kind, attributes.subresource)
        tree = codec.to_json(type_.FromString(data), kind if type_ is kind.message else None)
    if resource == "secrets" and tree.get("type") == _UNLOGGED_TYPE:
        tree = {key: value for key, value in tree.items() if key not in ("data", "stringData")}
    if audit_config.omit_managed_fields and "metadata" in tree:
        tree["metadata"].pop("managedFields", None)
    return tree


def _time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
