"""What the dashboard's forms need to know about a host name: its owner, issuers and address."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway import exposure
from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.gateway.certificates import issuers
from holdfast.control.features.gateway.ingress_claims import stored_claimants

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView


async def list_issuers(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the issuers' names to a user who could name them in an Ingress."""
    may_use = viewer.may("create", INGRESSES, fields.text("namespace"))
    await send({"issuers": issuers.issuer_names(viewer.cache) if may_use else None})


async def send_directions(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send how to reach an Ingress. Raises ApiError."""
    name, namespace = fields.required_text("name"), fields.required_text("namespace")
    await send({"text": exposure.directions(await viewer.client.get(INGRESSES, name, namespace))})


def host_conflict(view: ClusterView, namespace: str, host: str) -> str:
    """Return why an older Ingress would get the requests instead, or "".

    Show it only to a user who may write the new Ingress.
    """
    lookup = stored_claimants(view)
    if (owner := claims.host_owner(lookup, host)) is None:
        return ""
    if not owner.admits(namespace):
        return f'this host belongs to the namespace "{owner.namespace}"'
    rivals = lookup(claims.IngressClaim(claims.ClaimType.PATH, host, "Prefix", ""))
    is_taken = any(owner.admits(rival.namespace) for rival in rivals)
    return "another Ingress already serves this host" if is_taken else ""


def issuer_problem(view: ClusterView, issuer: str, host: str) -> str:
    """Return why an issuer, which is "" for plain HTTP, cannot certify a host, or ""."""
    try:
        is_acme = issuer and issuers.find_issuer(view, issuer).is_acme
    except issuers.IssuerSettingsError as error:
        return str(error)
    return "this issuer cannot certify a wildcard" if is_acme and "*" in host else ""
