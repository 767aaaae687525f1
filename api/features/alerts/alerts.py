"""The names that all parts of alerting share.

An audience is who hears of a problem: the name of a namespace for its team, or "" for the
administrators. Each audience has its own alerts, receivers and silences, so that ordinary RBAC
keeps them apart.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from holdfast.api.errors import ApiError
from holdfast.api.values import text_encoding

if TYPE_CHECKING:
    from holdfast.api.alerts.v1 import alerts_pb2
    from holdfast.api.meta.v1.meta_pb2 import Condition

AnyAlert: TypeAlias = "alerts_pb2.NamespaceAlert | alerts_pb2.ClusterAlert"
AnyReceiver: TypeAlias = "alerts_pb2.AlertReceiver | alerts_pb2.ClusterAlertReceiver"
AnySilence: TypeAlias = "alerts_pb2.AlertSilence | alerts_pb2.ClusterAlertSilence"


class ResourcePair(NamedTuple):
    """A cluster-scoped resource and its namespaced twin, like ClusterRoles and Roles."""

    cluster: str
    namespaced: str

    def of(self, audience: str) -> str:
        """Return the resource that holds an audience's objects."""
        return self.namespaced if audience else self.cluster


ALERTS = ResourcePair("clusteralerts.holdfast.dev", "namespacealerts.holdfast.dev")
RECEIVERS = ResourcePair("clusteralertreceivers.holdfast.dev", "alertreceivers.holdfast.dev")
SILENCES = ResourcePair("clusteralertsilences.holdfast.dev", "alertsilences.holdfast.dev")
CONFIGURATIONS = "alertconfigurations.holdfast.dev"
CONFIGURATION_NAME = "default"

ORIGIN = "holdfast.dev/alerts-origin"
"""The annotation that ties a receiver to its cluster and namespace. A copy elsewhere is paused."""
SECRET_TYPE = "holdfast.dev/alert-receiver"  # noqa: S105
"""The type of the Secrets that are created and removed together with their receivers."""
URL_KEY = "url"
URL_BYTES_MAX = 4096
READY = "Ready"
RESTORED = "ReceiverRestored"
"""The reason why a paused receiver is not ready."""


class AlertPhase(StrEnum):
    """The values of an alert's `status.phase`, in the order in which it passes them."""

    PENDING = "Pending"
    FIRING = "Firing"
    RESOLVED = "Resolved"


def secret_namespace(audience: str) -> str:
    """Return the namespace of the Secrets of an audience's receivers."""
    return audience or "kube-system"


def failure_of(receiver: AnyReceiver) -> Condition | None:
    """Return a receiver's condition Ready if it is False."""
    conditions = receiver.status.conditions
    return next((item for item in conditions if (item.type, item.status) == (READY, "False")), None)


def subject(spec: alerts_pb2.AlertSpec) -> str:
    """Return what an alert is about, as in "Deployment shop/web"."""
    return f"{spec.kind} {'/'.join(filter(None, (spec.namespace, spec.name)))}".strip()


def silenced_text(spec: alerts_pb2.AlertSilenceSpec) -> str:
    """Return what a silence matches, as in "namespace=shop,reason=OOMKilled"."""
    fields = ("resource", "namespace", "name", "reason")
    return ",".join(f"{f}={getattr(spec, f)}" for f in fields if getattr(spec, f)) or "everything"


def parse_url(data: bytes) -> str:
    """Return the URL in a file or a Secret. Raises ValueError, which never quotes it."""
    if len(data) > URL_BYTES_MAX:
        raise ValueError(f"the URL is longer than {URL_BYTES_MAX} bytes")
    try:
        url = text_encoding.decode(data).strip()
    except ApiError as error:
        raise ValueError(f"the URL cannot be read: {error.message}") from None
    scheme, _, rest = url.partition("://")
    if not (scheme.isascii() and scheme.isalnum() and rest and url.isprintable()):
        raise ValueError("the URL must be one line such as ntfys://HOST/TOPIC or https://HOST/PATH")
    return f"{scheme.lower()}://{rest}"
