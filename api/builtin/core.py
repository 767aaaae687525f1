"""Declarations of the kinds in the core API group.

`api.builtin` explains how to read a declaration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from holdfast.api.kinds.columns import cluster, pods, services, storage, workloads
from holdfast.api.kinds.declaration import (
    READ_VERBS,
    BuiltinKind,
    CacheIndexes,
    FieldSupport,
    KindRules,
    VersionConversion,
)
from holdfast.api.kinds.indexes import (
    BROKEN_PATHS,
    CLAIM,
    DATA_SOURCE,
    FAILED_PROBES,
    FREE,
    INVOLVED,
    NETWORK_REPORT,
    NODE,
    POOL_PROBLEM,
    node_name,
)
from holdfast.api.objects import rules
from holdfast.api.values import names

ORDER = 1
"""The position of these kinds in discovery documents. Lower numbers come first."""

_MODULE = "core.v1.core_pb2"

_REMOVED = "Kubernetes has removed this volume type; use a CSI driver instead"
_LINUX = "only Linux pods are supported; remove this field"
_OWN_CREDENTIALS = "the CSI driver uses its own credentials; remove this field"


def _bool_text(value: bool) -> str:
    return "true" if value else "false"


def _removed_sources(message_type: str) -> dict[str, str]:
    """Return the rejection reason for each volume type that Kubernetes has removed, by field."""
    sources = "cephfs flocker glusterfs photonPersistentDisk quobyte rbd scaleIO storageos"
    return {f"{message_type}.{source}": _REMOVED for source in sources.split()}


_POD_FIELDS: Mapping[str, Callable[[Any], str]] = {
    "spec.nodeName": lambda pod: pod.spec.nodeName,
    "spec.restartPolicy": lambda pod: pod.spec.restartPolicy,
    "spec.schedulerName": lambda pod: pod.spec.schedulerName,
    "spec.serviceAccountName": lambda pod: pod.spec.serviceAccountName,
    "spec.hostNetwork": lambda pod: _bool_text(pod.spec.hostNetwork),
    "status.phase": lambda pod: pod.status.phase,
    "status.podIP": lambda pod: pod.status.podIP,
    "status.podIPs": lambda pod: ",".join(ip.ip for ip in pod.status.podIPs),
    "status.nominatedNodeName": lambda pod: pod.status.nominatedNodeName,
}

_EVENT_FIELDS: Mapping[str, Callable[[Any], str]] = {
    "involvedObject.kind": lambda event: event.involvedObject.kind,
    "involvedObject.namespace": lambda event: event.involvedObject.namespace,
    "involvedObject.name": lambda event: event.involvedObject.name,
    "involvedObject.uid": lambda event: event.involvedObject.uid,
    "involvedObject.apiVersion": lambda event: event.involvedObject.apiVersion,
    "involvedObject.resourceVersion": lambda event: event.involvedObject.resourceVersion,
    "involvedObject.fieldPath": lambda event: event.involvedObject.fieldPath,
    "reason": lambda event: event.reason,
    "reportingComponent": lambda event: event.reportingComponent,
    "source": lambda event: event.source.component or event.reportingComponent,
    "type": lambda event: event.type,
}


def _pod_rules() -> KindRules:
    from holdfast.api.objects.pods import defaults, updates, validation

    return KindRules(defaults.default_pod, validation.validate, updates.validate)


def _pod_indexes() -> CacheIndexes:
    from holdfast.api.objects import dependencies
    from holdfast.api.objects.storage.claims import used_by

    def mounted_claims(pod: Any) -> Sequence[str]:
        return tuple([f"{pod.metadata.namespace}/{name}" for name in used_by(pod)])

    def dependency_values(pod: Any) -> Sequence[str]:
        return dependencies.index_values(pod) if pod.spec.schedulingGates else ()

    multi = {CLAIM: mounted_claims, dependencies.INDEX: dependency_values}
    return CacheIndexes({NODE: node_name}, multi=multi)


_POD_SUPPORT = FieldSupport(
    fields={
        "core.v1.PodSpec": """
            activeDeadlineSeconds affinity automountServiceAccountToken containers dnsConfig
            dnsPolicy enableServiceLinks ephemeralContainers hostAliases hostIPC hostNetwork
            hostPID hostUsers hostname hostnameOverride imagePullSecrets initContainers nodeName
            nodeSelector os preemptionPolicy priority priorityClassName readinessGates resources
            restartPolicy runtimeClassName schedulerName schedulingGates schedulingGroup
            securityContext serviceAccount serviceAccountName setHostnameAsFQDN
            shareProcessNamespace subdomain terminationGracePeriodSeconds tolerations
            topologySpreadConstraints volumes""",
        "core.v1.Container": """
            args command env envFrom image imagePullPolicy lifecycle livenessProbe name ports
            readinessProbe resizePolicy resources restartPolicy restartPolicyRules
            securityContext startupProbe stdin stdinOnce terminationMessagePath
            terminationMessagePolicy tty volumeDevices volumeMounts workingDir""",
        "core.v1.ContainerPort": "containerPort hostIP hostPort name protocol",
        "core.v1.ResourceRequirements": "limits requests",
        "core.v1.VolumeMount": """
            mountPath mountPropagation name readOnly recursiveReadOnly subPath subPathExpr""",
        "core.v1.VolumeSource": """
            awsElasticBlockStore azureDisk azureFile cinder configMap csi downwardAPI emptyDir
            ephemeral gcePersistentDisk hostPath image nfs persistentVolumeClaim portworxVolume
            projected secret vsphereVolume""",
        "core.v1.AzureDiskVolumeSource": "cachingMode diskName diskURI fsType readOnly",
        "core.v1.CinderVolumeSource": "fsType readOnly volumeID",
        "core.v1.VsphereVirtualDiskVolumeSource": "fsType storagePolicyName volumePath",
        "core.v1.VolumeProjection": "configMap downwardAPI secret serviceAccountToken",
        "core.v1.PodSecurityContext": """
            appArmorProfile fsGroup fsGroupChangePolicy runAsGroup runAsNonRoot runAsUser
            seLinuxOptions seccompProfile supplementalGroups supplementalGroupsPolicy sysctls""",
        "core.v1.SecurityContext": """
            allowPrivilegeEscalation appArmorProfile capabilities privileged procMount
            readOnlyRootFilesystem runAsGroup runAsNonRoot runAsUser seLinuxOptions
            seccompProfile""",
    },
    values={
        "core.v1.PodSpec.overhead": ("cpu", "memory", "ephemeral-storage"),
        "core.v1.ObjectFieldSelector.apiVersion": ("v1",),
        "core.v1.PodOS.name": ("linux",),
        "core.v1.AzureDiskVolumeSource.kind": ("Managed",),
        "core.v1.PodSecurityContext.seLinuxChangePolicy": ("Recursive",),
    },
    reasons={
        **_removed_sources("core.v1.VolumeSource"),
        "core.v1.VolumeSource.gitRepo": (
            "Kubernetes has disabled this volume type for security reasons; use an init container"
            " to clone the repository into an emptyDir"
        ),
        "core.v1.AzureDiskVolumeSource.kind": (
            "the CSI driver supports only managed disks: set kind: Managed"
        ),
        "core.v1.CinderVolumeSource.secretRef": _OWN_CREDENTIALS,
        "core.v1.PodSecurityContext.windowsOptions": _LINUX,
        "core.v1.SecurityContext.windowsOptions": _LINUX,
        "core.v1.VsphereVirtualDiskVolumeSource.storagePolicyID": (
            "the CSI driver identifies policies by name; use storagePolicyName instead"
        ),
    },
)


def _service_indexes() -> CacheIndexes:
    from holdfast.api.objects import external_ips, host_ports, machine_ports

    return CacheIndexes(
        multi={
            host_ports.INDEX: host_ports.index_values,
            external_ips.INDEX: external_ips.index_values,
            machine_ports.INDEX: machine_ports.index_values,
        }
    )


_SERVICE_SUPPORT = FieldSupport(
    fields={
        "core.v1.ServiceSpec": """
            allocateLoadBalancerNodePorts clusterIP clusterIPs externalIPs externalName
            healthCheckNodePort internalTrafficPolicy ipFamilies ipFamilyPolicy
            loadBalancerClass loadBalancerIP
            loadBalancerSourceRanges ports publishNotReadyAddresses selector sessionAffinity
            sessionAffinityConfig trafficDistribution""",
        "core.v1.ServicePort": "appProtocol name nodePort port protocol targetPort",
    },
    values={
        "core.v1.ServiceSpec.type": ("ClusterIP", "NodePort", "LoadBalancer", "ExternalName"),
        "core.v1.ServiceSpec.externalTrafficPolicy": ("Cluster", "Local"),
    },
)


def _namespace_indexes() -> CacheIndexes:
    from holdfast.api.objects import port_grants

    return CacheIndexes(single={port_grants.INDEX: port_grants.index_value})


def _node_indexes() -> CacheIndexes:
    """Return the index of nodes by what their proxy reports."""
    from holdfast.api.objects import node_network

    def reported(node: Any) -> tuple[str, ...]:
        if node_network.REPORT not in node.metadata.annotations:
            return ()
        report = node_network.report_of(node.metadata.annotations)
        faults = (
            BROKEN_PATHS if report.broken else "",
            POOL_PROBLEM if report.pool_problem else "",
            FAILED_PROBES if report.failed else "",
        )
        return tuple(sorted({report.public_key, report.next_key, *faults} - {""}))

    return CacheIndexes(multi={NETWORK_REPORT: reported})


_NODE_SUPPORT = FieldSupport(
    fields={"core.v1.NodeSpec": "podCIDR podCIDRs providerID taints unschedulable"},
)


_NAMESPACE_SUPPORT = FieldSupport(
    fields={"core.v1.NamespaceSpec": ""},
    values={"core.v1.NamespaceSpec.finalizers": ("kubernetes",)},
)


_SECRET_SUPPORT = FieldSupport(
    fields={"core.v1.Secret": "data immutable metadata stringData"},
    rejected_values={"core.v1.Secret.type": ("bootstrap.kubernetes.io/token",)},
)


_SERVICE_ACCOUNT_SUPPORT = FieldSupport(
    fields={
        "core.v1.ServiceAccount": """
            automountServiceAccountToken imagePullSecrets metadata secrets"""
    },
)


def _event_indexes() -> CacheIndexes:
    from holdfast.api.objects.fault_events import DENIED_CLIENT, denied_client

    return CacheIndexes(
        {INVOLVED: lambda event: str(event.involvedObject.uid), DENIED_CLIENT: denied_client}
    )


def _events_group_conversion() -> VersionConversion:
    """Return the conversion between core/v1 Events, which are stored, and events.k8s.io Events."""
    from holdfast.api.codec.conversion import events

    return VersionConversion(events.stored, events.shown, events.RENAMED)


def _persistent_volume_indexes() -> CacheIndexes:
    """Return the indexes of volumes by node and by claim. An unclaimed volume has the key FREE."""

    def reserved_for(volume: Any) -> str:
        claim = volume.spec.claimRef
        return f"{claim.namespace}/{claim.name}" if volume.spec.HasField("claimRef") else FREE

    return CacheIndexes({NODE: storage.node_of, CLAIM: reserved_for})


_PERSISTENT_VOLUME_SUPPORT = FieldSupport(
    fields={
        "core.v1.CinderPersistentVolumeSource": "fsType readOnly volumeID",
        "core.v1.PersistentVolumeSpec": """
            accessModes capacity claimRef mountOptions nodeAffinity persistentVolumeSource
            storageClassName volumeAttributesClassName volumeMode""",
        "core.v1.PersistentVolumeSource": """
            awsElasticBlockStore azureDisk azureFile cinder csi gcePersistentDisk hostPath local
            nfs portworxVolume vsphereVolume""",
        "core.v1.LocalVolumeSource": "path",
    },
    values={"core.v1.PersistentVolumeSpec.persistentVolumeReclaimPolicy": ("Delete", "Retain")},
    reasons={
        **_removed_sources("core.v1.PersistentVolumeSource"),
        "core.v1.CinderPersistentVolumeSource.secretRef": _OWN_CREDENTIALS,
    },
)


def _persistent_volume_claim_indexes() -> CacheIndexes:
    from holdfast.api.objects.storage import claims

    def data_source(claim: Any) -> str:
        kind, name = claims.source_kind(claim), claim.spec.dataSource.name
        return claims.source_key(kind, claim.metadata.namespace, name) if kind else ""

    return CacheIndexes({DATA_SOURCE: data_source})


_PERSISTENT_VOLUME_CLAIM_SUPPORT = FieldSupport(
    fields={
        "core.v1.PersistentVolumeClaimSpec": """
            accessModes dataSource dataSourceRef resources selector storageClassName
            volumeAttributesClassName volumeMode volumeName""",
        "core.v1.TypedLocalObjectReference": "apiGroup kind name",
        "core.v1.TypedObjectReference": "apiGroup kind name",
    },
    values={
        "core.v1.VolumeResourceRequirements.limits": ("storage",),
        "core.v1.VolumeResourceRequirements.requests": ("storage",),
    },
    reasons={
        "core.v1.TypedObjectReference.namespace": (
            "a data source must be in the claim's own namespace; remove this field"
        ),
    },
)


_LIMIT_RANGE_SUPPORT = FieldSupport(
    values={"core.v1.LimitRangeItem.type": ("Container", "Pod", "PersistentVolumeClaim")},
)


def _volume_data(volume: Any) -> str:
    return "it belongs to a claim, and may hold data" if volume.spec.HasField("claimRef") else ""


def _claim_data(claim: Any) -> str:
    return "it has a volume, which may hold data" if claim.spec.volumeName else ""


KINDS = (
    BuiltinKind(
        "", "v1", "Pod", "pods", _MODULE, ("po",),
        categories=("all",),
        subresources=(
            "attach", "binding", "ephemeralcontainers", "eviction", "exec", "log", "portforward",
            "resize", "status",
        ),
        columns=pods.PODS,
        selectable=_POD_FIELDS,
        rules=_pod_rules,
        field_support=_POD_SUPPORT,
        indexes=_pod_indexes,
        read_role="view", write_role="edit",
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "ReplicationController", "replicationcontrollers", _MODULE, ("rc",),
        categories=("all",),
        subresources=("scale", "status"),
        columns=workloads.REPLICA_SETS,
        selectable={"status.replicas": lambda controller: str(controller.status.replicas)},
        rules=lambda: KindRules(
            rules.workloads.default_replication_controller,
            rules.workloads.validate_replication_controller,
        ),
        read_role="view", write_role="edit",
        pod_template=lambda workload: workload.spec.template,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "Service", "services", _MODULE, ("svc",),
        categories=("all",),
        subresources=("status",),
        columns=services.SERVICES,
        selectable={
            "spec.clusterIP": lambda service: service.spec.clusterIP,
            "spec.type": lambda service: service.spec.type,
        },
        rules=lambda: KindRules(
            rules.services.default,
            rules.services.validate,
            rules.services.validate_update,
            name_rule=names.service,
        ),
        indexes=_service_indexes,
        field_support=_SERVICE_SUPPORT,
        read_role="view", write_role="edit",
        node_verbs=READ_VERBS,
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "Node", "nodes", _MODULE, ("no",),
        namespaced=False,
        subresources=("status",),
        columns=cluster.NODES,
        selectable={"spec.unschedulable": lambda node: _bool_text(node.spec.unschedulable)},
        rules=lambda: KindRules(
            rules.cluster.default_node,
            rules.cluster.validate_node,
            rules.cluster.validate_node_update,
        ),
        field_support=_NODE_SUPPORT,
        indexes=_node_indexes,
        node_verbs=READ_VERBS,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "Namespace", "namespaces", _MODULE, ("ns",),
        namespaced=False,
        verbs=("create", "delete", "get", "list", "patch", "update", "watch"),
        subresources=("finalize", "status"),
        columns=cluster.NAMESPACES,
        selectable={"status.phase": lambda namespace: namespace.status.phase},
        rules=lambda: KindRules(
            rules.cluster.default_namespace, rules.cluster.validate_namespace, name_rule=names.label
        ),
        field_support=_NAMESPACE_SUPPORT,
        indexes=_namespace_indexes,
        read_role="view",
        node_verbs=READ_VERBS,
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "ConfigMap", "configmaps", _MODULE, ("cm",),
        columns=cluster.CONFIG_MAPS,
        rules=lambda: KindRules(
            validate=rules.configs.validate_config_map,
            validate_update=rules.configs.validate_config_map_update,
        ),
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        "", "v1", "Secret", "secrets", _MODULE,
        columns=cluster.SECRETS,
        selectable={"type": lambda secret: secret.type},
        rules=lambda: KindRules(
            rules.configs.default_secret,
            rules.configs.validate_secret,
            rules.configs.validate_secret_update,
        ),
        field_support=_SECRET_SUPPORT,
        read_role="edit", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        "", "v1", "ServiceAccount", "serviceaccounts", _MODULE, ("sa",),
        subresources=("token",),
        rules=KindRules,
        field_support=_SERVICE_ACCOUNT_SUPPORT,
        read_role="view", write_role="edit",
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "Event", "events", _MODULE, ("ev",),
        columns=cluster.EVENTS,
        selectable=_EVENT_FIELDS,
        conversions={"events.k8s.io/v1": _events_group_conversion},
        rules=lambda: KindRules(
            validate=rules.cluster.validate_event,
            validate_update=rules.cluster.validate_event_update,
        ),
        indexes=_event_indexes,
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        "", "v1", "PersistentVolume", "persistentvolumes", _MODULE, ("pv",),
        namespaced=False,
        subresources=("status",),
        columns=storage.VOLUMES,
        selectable={"spec.nodeName": storage.node_of},
        held_data=_volume_data,
        rules=lambda: KindRules(
            rules.storage.default_volume,
            rules.storage.validate_volume,
            rules.storage.validate_volume_update,
        ),
        field_support=_PERSISTENT_VOLUME_SUPPORT,
        indexes=_persistent_volume_indexes,
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "PersistentVolumeClaim", "persistentvolumeclaims", _MODULE, ("pvc",),
        subresources=("status",),
        columns=storage.CLAIMS,
        held_data=_claim_data,
        rules=lambda: KindRules(
            rules.storage.default_claim,
            rules.storage.validate_claim,
            rules.storage.validate_claim_update,
        ),
        indexes=_persistent_volume_claim_indexes,
        field_support=_PERSISTENT_VOLUME_CLAIM_SUPPORT,
        read_role="view", write_role="edit",
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "LimitRange", "limitranges", _MODULE, ("limits",),
        columns=cluster.CREATED_AT,
        rules=lambda: KindRules(rules.limit_ranges.default, rules.limit_ranges.validate),
        field_support=_LIMIT_RANGE_SUPPORT,
        read_role="view",
        built=True,
    ),
    BuiltinKind(
        "", "v1", "ResourceQuota", "resourcequotas", _MODULE, ("quota",),
        subresources=("status",),
        columns=cluster.QUOTAS,
        rules=lambda: KindRules(
            rules.resource_quotas.default,
            rules.resource_quotas.validate,
            rules.resource_quotas.validate_update,
        ),
        read_role="view",
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        "", "v1", "Endpoints", "endpoints", _MODULE, ("ep",),
        columns=services.ENDPOINTS,
        rules=lambda: KindRules(
            rules.endpoints.default_endpoints, rules.endpoints.validate_endpoints
        ),
        read_role="view",
        built=True,
    ),
    BuiltinKind(
        "", "v1", "PodTemplate", "podtemplates", _MODULE,
        columns=workloads.POD_TEMPLATES,
        rules=lambda: KindRules(
            rules.workloads.default_pod_template, rules.workloads.validate_pod_template
        ),
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind("", "v1", "Binding", "bindings", _MODULE, verbs=("create",), read_role="view"),
    BuiltinKind(
        "", "v1", "ComponentStatus", "componentstatuses", _MODULE, ("cs",),
        namespaced=False,
        verbs=("get", "list"),
        columns=cluster.COMPONENT_STATUSES,
    ),
)  # fmt: skip
