"""What the compiler needs to know about the cluster.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim
from holdfast.api.features.gateway.gateway import COMPRESSION_ANNOTATION
from holdfast.api.networking.v1.networking_pb2 import Ingress
from holdfast.api.objects.storage import replicated, size_limits
from holdfast.api.objects.storage.claims import former_classes
from holdfast.applications.model import descriptions, names
from holdfast.applications.model.service_workloads import ServiceWorkload, http_port, template_of

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.messages import ApiObject


class ExistingClaim(NamedTuple):
    """A claim that the application already has."""

    size: str
    """Its requested storage."""
    shared_class: str = ""
    """Its class if it is ReadWriteMany, or else ""."""
    nominal_size: str = ""
    """The request that it has only because a claim needs one, or ""."""
    pinned_class: str = ""
    """Its class if it is replicated or was ever moved to another, which a release must repeat."""


class CompileFacts(NamedTuple):
    """The inputs of the compiler besides the description. `with_live` fills in the second half."""

    namespace: str
    tools_image: str = names.TOOLS_IMAGE
    """An image with a static /bin/busybox. Without one, an image's own shell does its work."""
    has_pool: bool = False
    """Whether the cluster has the storage class of replicated volumes."""
    replicates: bool = False
    """Whether all new volumes get that class."""
    ingress_class: str = ""
    """The class of the Ingresses if the layout `uses_default_class`, or "" to name none."""
    copied_from: str = ""
    """The namespace of the original, if the application is a copy."""
    is_confined: bool = False
    """Whether the namespace enforces a Pod Security level, which keeps pods from their nodes."""
    rolls_back: bool = False
    """Whether every Deployment gets automatic rollbacks, as in `deploy`."""
    has_machine_ports: bool = True
    """Whether a Service may take the place of a host port: all nodes know how to forward it."""
    granted_ports: Container[str] = ()
    """The ports of the nodes that a confined namespace may have, such as "53/udp"."""
    selected: Container[str] = ()
    """The services of a partial release. Their files win in a Secret that others mount too."""
    is_portable: bool = False
    """Whether the objects are for plain Kubernetes: names are headless, and variables inline."""

    claims: Mapping[str, ExistingClaim] = MappingProxyType({})
    secrets: Container[str] = ()
    """The names of the application's Secrets."""
    ports: Mapping[str, int] = MappingProxyType({})
    """The port on which each Deployment with hosts serves, by its name."""
    replicas: Mapping[str, int] = MappingProxyType({})
    """The number to which each Deployment is scaled, by its name."""
    compression: Mapping[str, Mapping[str, str]] = MappingProxyType({})
    """The compression annotation or "" of each Ingress, by its service's label and its name."""
    unmarked_digests: Mapping[str, str] = MappingProxyType({})
    """By service, the digest of the image that its pods run without an annotation that says so."""

    def with_live(
        self, live: Mapping[names.ObjectName, ApiObject], running: ApplicationSpec | None = None
    ) -> CompileFacts:
        """Return the facts with what an application's objects, and the spec in effect, show."""
        claims, ports, replicas, digests = {}, {}, {}, {}
        compression: dict[str, dict[str, str]] = {}
        for (_, name), message in live.items():
            if isinstance(message, PersistentVolumeClaim):
                claims[name] = _existing_claim(message)
            elif isinstance(message, Deployment):
                replicas[name] = message.spec.replicas
                if port := http_port(message):
                    ports[name] = port
            elif isinstance(message, Ingress):
                service = message.metadata.labels.get(names.SERVICE_LABEL, "")
                value = message.metadata.annotations.get(COMPRESSION_ANNOTATION, "")
                compression.setdefault(service, {})[name] = value
        if running is not None:
            for each in running.services:
                workload = live.get(descriptions.workload_of(running, each))
                if isinstance(workload, ServiceWorkload) and not _is_marked(workload):
                    digests[each.name] = each.resolvedImage.digest
        return self._replace(
            claims=claims,
            secrets={name for kind, name in live if kind == "Secret"},
            ports=ports,
            replicas=replicas,
            compression=compression,
            unmarked_digests=digests,
        )


def _existing_claim(claim: PersistentVolumeClaim) -> ExistingClaim:
    size = claim.spec.resources.requests.get("storage")
    is_shared = "ReadWriteMany" in claim.spec.accessModes
    name = claim.spec.storageClassName
    return ExistingClaim(
        size.string if size else "",
        name * is_shared,
        claim.metadata.annotations.get(size_limits.NOMINAL_SIZE, ""),
        name if name == replicated.CLASS or former_classes(claim) else "",
    )


def _is_marked(workload: ServiceWorkload) -> bool:
    return names.IMAGE_DIGEST_ANNOTATION in template_of(workload).metadata.annotations
