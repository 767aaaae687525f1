"""The kinds whose manifests are varied: a new one joins by a line here.

A variation begins with a manifest of its kind in `../manifests` that Kubernetes takes, or with one
made before that it took. `python -m tests.kubernetes.variations --record KIND` writes the answers
that the tests compare with.
"""

from __future__ import annotations

from pathlib import Path

from holdfast.api import codec
from tests.kubernetes.comparison import Tree

KINDS = (
    "CSIDriver",
    "CSINode",
    "CSIStorageCapacity",
    "CertificateSigningRequest",
    "ClusterRole",
    "ClusterRoleBinding",
    "ControllerRevision",
    "CronJob",
    "DaemonSet",
    "Deployment",
    "DeviceClass",
    "FlowSchema",
    "HorizontalPodAutoscaler",
    "IPAddress",
    "Job",
    "LimitRange",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "MutatingWebhookConfiguration",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "Pod",
    "PodDisruptionBudget",
    "PriorityClass",
    "PriorityLevelConfiguration",
    "ReplicaSet",
    "ReplicationController",
    "ResourceClaim",
    "ResourceClaimTemplate",
    "ResourceQuota",
    "ResourceSlice",
    "Role",
    "RoleBinding",
    "StatefulSet",
    "StorageClass",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "ValidatingWebhookConfiguration",
    "VolumeAttachment",
    "VolumeAttributesClass",
)
MANIFESTS = Path(__file__).parents[1] / "manifests"


def manifests() -> list[Tree]:
    """All that is written by hand, of every kind: also what fields are seen to hold."""
    return [
        document.tree
        for file in sorted(MANIFESTS.glob("*.yaml"))
        for document in codec.load_yaml(file.read_bytes())
    ]
