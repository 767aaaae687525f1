"""The state metrics of nodes, namespaces, networking, storage and configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from cryptography import x509

from holdfast.api.values import node_addresses
from holdfast.control.monitoring.state import samples
from holdfast.control.monitoring.state.samples import (
    CREATED,
    LABELS,
    Samples,
    StateFamily,
    StateKind,
    info,
    label,
    labels,
    one_of,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node, ResourceQuota, Secret

_ROLE_PREFIX = "node-role.kubernetes.io/"


def _node_info(node: Node) -> Samples:
    system = node.status.nodeInfo
    addresses = node_addresses.internal_ips(node)
    text = labels(
        kernel_version=system.kernelVersion,
        os_image=system.osImage,
        container_runtime_version=system.containerRuntimeVersion,
        kubelet_version=system.kubeletVersion,
        kubeproxy_version="deprecated",
        provider_id=node.spec.providerID,
        pod_cidr=node.spec.podCIDR,
        system_uuid=system.systemUUID,
        internal_ip=addresses[0] if addresses else "",
    )
    return ((text, 1),)


def _roles(node: Node) -> Samples:
    for key in node.metadata.labels:
        if key.startswith(_ROLE_PREFIX):
            yield label("role", key.removeprefix(_ROLE_PREFIX)), 1


def _taints(node: Node) -> Samples:
    for taint in node.spec.taints:
        yield labels(key=taint.key, value=taint.value, effect=taint.effect), 1


def _quota(quota: ResourceQuota) -> Samples:
    for quota_type, amounts in (("hard", quota.status.hard), ("used", quota.status.used)):
        for resource, entry in amounts.items():
            if (value := samples.amount(entry.string)) is not None:
                yield labels(resource=resource, type=quota_type), value


def _storage(amounts: Any) -> Samples:
    entry = amounts.get("storage")
    value = None if entry is None else samples.amount(entry.string)
    return () if value is None else (("", value),)


def _certificate_expiry(secret: Secret) -> Samples:
    if secret.type != "kubernetes.io/tls":
        return ()
    try:
        leaf = x509.load_pem_x509_certificate(secret.data.get("tls.crt", b""))
        return (("", int(leaf.not_valid_after_utc.timestamp())),)
    except (ValueError, x509.InvalidVersion):
        return ()


TLS_SECRETS = StateKind(
    "secrets",
    "holdfast_tls_secret",
    "secret",
    (
        StateFamily(
            "expiration_timestamp_seconds",
            "When the first certificate of a TLS Secret expires.",
            _certificate_expiry,
        ),
    ),
)
"""Holdfast's own metric, which kube-state-metrics does not replace."""

KINDS = (
    StateKind(
        "nodes",
        "kube_node",
        "node",
        (
            CREATED,
            LABELS,
            StateFamily("info", "Always 1. The labels describe the machine.", _node_info),
            StateFamily("role", "Always 1, for each role of a node.", _roles),
            StateFamily("spec_taint", "Always 1, for each taint of a node.", _taints),
            samples.number("spec_unschedulable", "spec.unschedulable"),
            StateFamily(
                "status_capacity",
                "The resources of a node.",
                lambda node: samples.resource_samples(node.status.capacity),
            ),
            StateFamily(
                "status_allocatable",
                "The resources of a node that pods can request.",
                lambda node: samples.resource_samples(node.status.allocatable),
            ),
            samples.conditions(),
        ),
    ),
    StateKind(
        "namespaces",
        "kube_namespace",
        "namespace",
        (
            CREATED,
            LABELS,
            one_of("status_phase", "phase", "status.phase", ("Active", "Terminating")),
        ),
    ),
    StateKind(
        "resourcequotas",
        "kube_resourcequota",
        "resourcequota",
        (CREATED, StateFamily("", "The limits of a quota, and their use.", _quota)),
    ),
    StateKind(
        "services",
        "kube_service",
        "service",
        (
            CREATED,
            LABELS,
            info(
                "info",
                cluster_ip="spec.clusterIP",
                external_name="spec.externalName",
                load_balancer_ip="spec.loadBalancerIP",
                external_traffic_policy="spec.externalTrafficPolicy",
            ),
            info("spec_type", type="spec.type"),
        ),
        has_uid=True,
    ),
    StateKind("endpoints", "kube_endpoint", "endpoint", (CREATED, info("info"))),
    StateKind(
        "ingresses.networking.k8s.io",
        "kube_ingress",
        "ingress",
        (
            CREATED,
            LABELS,
            StateFamily(
                "info",
                "Always 1. The label is the Ingress's class.",
                lambda ingress: (
                    (label("ingressclass", ingress.spec.ingressClassName or "_default"), 1),
                ),
            ),
        ),
    ),
    StateKind(
        "networkpolicies.networking.k8s.io",
        "kube_networkpolicy",
        "networkpolicy",
        (CREATED, LABELS),
    ),
    StateKind("configmaps", "kube_configmap", "configmap", (CREATED, info("info"))),
    StateKind(
        "secrets", "kube_secret", "secret", (CREATED, info("info"), info("type", type="type"))
    ),
    StateKind(
        "persistentvolumeclaims",
        "kube_persistentvolumeclaim",
        "persistentvolumeclaim",
        (
            CREATED,
            LABELS,
            info(
                "info",
                storageclass="spec.storageClassName",
                volumename="spec.volumeName",
                volumemode="spec.volumeMode",
            ),
            one_of("status_phase", "phase", "status.phase", ("Lost", "Bound", "Pending")),
            samples.conditions(with_reason=True),
            StateFamily(
                "access_mode",
                "Always 1, for each access mode of a claim.",
                lambda claim: [(label("access_mode", mode), 1) for mode in claim.spec.accessModes],
            ),
            StateFamily(
                "resource_requests_storage_bytes",
                "The storage that a claim requests.",
                lambda claim: _storage(claim.spec.resources.requests),
            ),
        ),
    ),
    StateKind(
        "persistentvolumes",
        "kube_persistentvolume",
        "persistentvolume",
        (
            CREATED,
            info(
                "info",
                storageclass="spec.storageClassName",
                reclaim_policy="spec.persistentVolumeReclaimPolicy",
            ),
            one_of(
                "status_phase",
                "phase",
                "status.phase",
                ("Pending", "Available", "Bound", "Released", "Failed"),
            ),
            StateFamily(
                "capacity_bytes",
                "The capacity of a volume.",
                lambda volume: _storage(volume.spec.capacity),
            ),
        ),
    ),
)
