"""How earlier releases completed the settings of a site.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.features.compose.context import Tree
from holdfast.api.features.compose.sites import NO_ISSUER, Site
from holdfast.api.features.gateway import gateway
from holdfast.api.objects.labels import LAST_APPLIED

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.networking.v1.networking_pb2 import Ingress


def with_previous(site: Site, deployment: Deployment | None, ingress: Ingress | None) -> Site:
    """Return a site whose omitted settings are those that it runs with."""
    previous: Tree = {}
    if deployment is not None:
        # A patch puts a sidecar or another port first.
        containers = deployment.spec.template.spec.containers
        container = next((item for item in containers if item.name == site.name), containers[0])
        ports = [port for port in container.ports if port.name == "http"] or list(container.ports)
        previous["replicas"] = deployment.spec.replicas or None
        previous["port"] = next((port.containerPort for port in ports), None)
        previous["health_path"] = container.readinessProbe.handler.httpGet.path
    if ingress is not None:
        # A class that the server has filled in stays out of the manifest, which is then unchanged.
        is_applied = '"ingressClassName"' in ingress.metadata.annotations.get(LAST_APPLIED, "")
        site = replace(site, ingress_class=ingress.spec.ingressClassName if is_applied else "")
        previous["host"] = next((rule.host for rule in ingress.spec.rules if rule.host), None)
        previous["issuer"] = ingress.metadata.annotations.get(gateway.ISSUER_ANNOTATION, NO_ISSUER)
    return replace(
        site, **{key: value for key, value in previous.items() if getattr(site, key) is None}
    )
