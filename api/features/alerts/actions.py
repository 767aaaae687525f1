"""What the command line and the dashboard do with alerts. All functions raise ApiError.

`audience` is a team's namespace, or "" for the administrators.
"""

from __future__ import annotations

import itertools
import secrets
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import orjson

from holdfast.api.alerts.v1 import alerts_pb2
from holdfast.api.authorization.v1.authorization_pb2 import SelfSubjectAccessReview
from holdfast.api.bulk.calls import write_together
from holdfast.api.client import Write, WriteVerb
from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.alerts import alerts, rules
from holdfast.api.features.alerts.alerts import ALERTS, RECEIVERS, SILENCES, AlertPhase
from holdfast.api.rpc.v1.alerts_pb2 import TestReceiverReply, TestReceiverRequest

if TYPE_CHECKING:
    from holdfast.api.client import Client

_TEST = "/holdfast.api.rpc.v1.Alerts/TestReceiver"
_TEST_TIMEOUT_S = 90.0


async def may_use_cluster(client: Client, verb: str, resources: alerts.ResourcePair) -> bool:
    """Return whether the caller may use the administrators' objects, and not only a team's."""
    review = SelfSubjectAccessReview()
    attributes = review.spec.resourceAttributes
    attributes.verb = verb
    attributes.resource, _, attributes.group = resources.cluster.partition(".")
    review = await client.create("selfsubjectaccessreviews.authorization.k8s.io", review)
    return review.status.allowed


async def add_receiver(
    client: Client,
    audience: str,
    url: str,
    name: str = "",
    *,
    heartbeat_s: int = 0,
    sends_test: bool = True,
) -> str:
    """Try a URL, store it in a receiver and its Secret together, and return the receiver's name.

    A receiver that has the name is changed. Without a name, so is one that has the URL.
    """
    request = TestReceiverRequest(
        namespace=audience, url=url, is_heartbeat=bool(heartbeat_s), dry_run=not sends_test
    )
    service, resource = await _test(client, request), RECEIVERS.of(audience)
    known = {item.metadata.name: item for item in (await client.list(resource, audience)).objects}
    name = name or await _choose_name(client, known, url, service)
    secret = Secret(type=alerts.SECRET_TYPE, data={alerts.URL_KEY: url.encode()})
    secret.metadata.namespace = alerts.secret_namespace(audience)
    # A standby copies its original's Secrets, which must not replace those of its own receivers.
    secret.metadata.name = f"alert-receiver-{secrets.token_hex(5)}"
    writes = [Write(WriteVerb.CREATE, "secrets", secret)]
    if name in known:
        receiver, verb = known[name], WriteVerb.UPDATE
        writes += await _secret_deletion(client, receiver)
        receiver.metadata.annotations.pop(alerts.ORIGIN, None)
        receiver.metadata.ClearField("resourceVersion")
    else:
        receiver = alerts_pb2.AlertReceiver() if audience else alerts_pb2.ClusterAlertReceiver()
        receiver.metadata.name, verb = name, WriteVerb.CREATE
    receiver.spec.secretName, receiver.spec.heartbeatSeconds = secret.metadata.name, heartbeat_s
    await write_together(client, [*writes, Write(verb, resource, receiver, audience)])
    return name


async def try_receiver(client: Client, audience: str, name: str) -> None:
    """Have the leader send a test notification, or a heartbeat, to an existing receiver."""
    await _test(client, TestReceiverRequest(namespace=audience, name=name))


async def remove_receiver(client: Client, audience: str, name: str) -> None:
    """Delete a receiver, and its Secret if `add_receiver` created that."""
    receiver = await client.get(RECEIVERS.of(audience), name, audience)
    deletion = Write(WriteVerb.DELETE, RECEIVERS.of(audience), None, audience, name)
    await write_together(client, [deletion, *await _secret_deletion(client, receiver)])


async def resume_receiver(client: Client, audience: str, name: str) -> None:
    """Let this cluster use a receiver that was restored from another cluster or namespace."""
    patch = orjson.dumps({"metadata": {"annotations": {alerts.ORIGIN: None}}})
    await client.patch(RECEIVERS.of(audience), name, audience, "merge", patch)


async def list_alerts(client: Client, audience: str) -> list[alerts.AnyAlert]:
    """Return the firing, then the pending and then the resolved alerts, the newest first."""
    order = {AlertPhase.FIRING: 0, AlertPhase.PENDING: 1}
    return sorted(
        (await client.list(ALERTS.of(audience), audience)).objects,
        key=lambda alert: (order.get(alert.status.phase, 2), -alert.status.startTime.seconds),
    )


async def add_silence(client: Client, audience: str, spec: alerts_pb2.AlertSilenceSpec) -> str:
    """Create a silence, and return its name. To end it early, delete it."""
    silence: alerts.AnySilence = alerts_pb2.ClusterAlertSilence(spec=spec)
    if audience:
        silence = alerts_pb2.AlertSilence(spec=spec)
        silence.spec.ClearField("namespace")
    silence.metadata.generateName = "silence-"
    silence = await client.create(SILENCES.of(audience), silence, audience)
    return str(silence.metadata.name)


async def configure(
    client: Client, changes: Mapping[str, Any]
) -> alerts_pb2.AlertConfigurationSpec:
    """Set fields of the AlertConfiguration's spec, if any, and return the settings in force."""
    resource, name = alerts.CONFIGURATIONS, alerts.CONFIGURATION_NAME
    configuration = alerts_pb2.AlertConfiguration()
    if stored := (await client.list(resource)).objects:
        patch = orjson.dumps({"spec": changes})
        configuration = (
            await client.patch(resource, name, "", "merge", patch) if changes else stored[0]
        )
    elif changes:
        configuration.metadata.name = name
        configuration.spec.CopyFrom(alerts_pb2.AlertConfigurationSpec(**changes))
        configuration = await client.create(resource, configuration)
    rules.default_configuration(configuration)
    return configuration.spec


async def _test(client: Client, request: TestReceiverRequest) -> str:
    reply: TestReceiverReply = await client.unary(
        _TEST, request, TestReceiverReply.FromString, timeout_s=_TEST_TIMEOUT_S
    )
    return reply.service


async def _choose_name(
    client: Client, known: Mapping[str, alerts.AnyReceiver], url: str, service: str
) -> str:
    for name, receiver in known.items():
        if (await _secret_of(client, receiver)).data.get(alerts.URL_KEY) == url.encode():
            return name
    names = (f"{service}-{number}" if number > 1 else service for number in itertools.count(1))
    return next(name for name in names if name not in known)


async def _secret_of(client: Client, receiver: alerts.AnyReceiver) -> Secret:
    """Return a receiver's Secret, or an empty one if it is missing."""
    namespace = alerts.secret_namespace(receiver.metadata.namespace)
    try:
        secret: Secret = await client.get("secrets", receiver.spec.secretName, namespace)
    except ApiError as error:
        if error.reason is not Reason.NOT_FOUND:
            raise
        return Secret()
    return secret


async def _secret_deletion(client: Client, receiver: alerts.AnyReceiver) -> list[Write]:
    secret = await _secret_of(client, receiver)
    meta = secret.metadata
    deletion = Write(WriteVerb.DELETE, "secrets", None, meta.namespace, meta.name, uid=meta.uid)
    return [deletion] if secret.type == alerts.SECRET_TYPE else []
