"""The objects of `holdfast deploy`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import orjson

from holdfast.api import codec
from holdfast.api.core.v1.core_pb2 import Service
from holdfast.api.features.gateway import exposure, gateway
from holdfast.api.objects import configuration, rollouts, skeletons, templates
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.skeletons import Tree

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.networking.v1.networking_pb2 import Ingress

MANAGED_BY, MANAGER = "app.kubernetes.io/managed-by", "holdfast-deploy"
ISSUER, NO_ISSUER = "letsencrypt", "none"
READY_WITHIN = "2m"


@dataclass(frozen=True, kw_only=True)
class Site:
    """What to deploy. None stands for a flag that was not given."""

    name: str
    namespace: str
    image: str
    host: str | None
    issuer: str | None
    port: int | None
    health_path: str | None
    replicas: int | None
    variables: Mapping[str, bytes] | None
    ingress_class: str = ""
    architecture: str = ""
    """The only one for which the image was built, if that is known."""

    @property
    def secret(self) -> str:
        """The name of the Secret with the variables."""
        return f"{self.name}-env"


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


def exposed_port(config: bytes) -> int | None:
    """Return the only TCP port that an image's configuration exposes, or 80 among several."""
    exposed = (orjson.loads(config).get("config") or {}).get("ExposedPorts") or ()
    ports = {int(number) for text in exposed if (number := text.removesuffix("/tcp")).isdecimal()}
    return next(iter(ports if len(ports) == 1 else ports & {exposure.HTTP_PORT}), None)


def manifests(site: Site) -> list[Tree]:
    """Return the Secret, if there are variables, and then the Deployment, Service and Ingress."""
    port = {"name": "http", "port": exposure.HTTP_PORT, "targetPort": "http"}
    service = skeletons.service(site.name, {"app": site.name}, [port], "ClusterIP")
    issuer = "" if site.issuer == NO_ISSUER else site.issuer or ISSUER
    ingress = exposure.ingress_for(
        codec.from_json(Service, service)[0], exposure.HTTP_PORT, site.host or "", "", issuer
    )
    if site.ingress_class:
        ingress["spec"]["ingressClassName"] = site.ingress_class
    trees = [_deployment(site), service, ingress]
    if site.variables is not None:
        data = {key: base64.b64encode(value).decode() for key, value in site.variables.items()}
        trees.insert(
            0,
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": site.secret}, "data": data},
        )
    for tree in trees:
        tree["metadata"] |= {
            "namespace": site.namespace,
            "labels": {"app": site.name, MANAGED_BY: MANAGER},
        }
    return trees


def _deployment(site: Site) -> Tree:
    tree = skeletons.deployment(site.name, [site.image], site.replicas or 1, None, [])
    tree["metadata"]["annotations"] = {
        rollouts.AUTO_ROLLBACK: "true",
        rollouts.PROGRESS_DEADLINE: READY_WITHIN,
        configuration.ROLL_ON_CHANGE: "true",
    }
    tree["spec"]["strategy"] = {"rollingUpdate": {"maxUnavailable": 0}}
    if site.architecture:
        tree["spec"]["template"]["spec"]["nodeSelector"] = {"kubernetes.io/arch": site.architecture}
    if tree["spec"]["replicas"] == 1:
        tree["spec"]["template"]["spec"]["affinity"] = _beside_previous_release(site)
    probe: Tree = {"tcpSocket": {"port": "http"}}
    if site.health_path:
        probe = {"httpGet": {"port": "http", "path": site.health_path}}
    tree["spec"]["template"]["spec"]["containers"][0] |= {
        "name": site.name,
        "ports": [{"name": "http", "containerPort": site.port}],
        "envFrom": [{"secretRef": {"name": site.secret, "optional": True}}],
        "readinessProbe": {**probe, "periodSeconds": 1, "timeoutSeconds": 3},
    }
    return tree


def _beside_previous_release(site: Site) -> Tree:
    """Return an affinity for the node that has the layers. Pods of one release still spread."""
    term = {
        "labelSelector": {"matchLabels": {"app": site.name}},
        "mismatchLabelKeys": [templates.HASH_LABEL],
        "topologyKey": "kubernetes.io/hostname",
    }
    preferred = [{"weight": 100, "podAffinityTerm": term}]
    return {"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}
