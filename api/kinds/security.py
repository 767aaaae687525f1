"""The kinds of rbac, authentication, authorization, certificates, admission and of what extends the
API. Pure module."""

from __future__ import annotations

from holdfast.api.kinds.columns import admission, apiservices, certificates, cluster, roles
from holdfast.api.kinds.kind import Column, Kind

_RBAC = "rbac.v1.rbac_pb2"
_AUTHENTICATION = "authentication.v1.authentication_pb2"
_AUTHORIZATION = "authorization.v1.authorization_pb2"
_ADMISSION = "admissionregistration.v1.admissionregistration_pb2"


def _rbac(
    kind: str, plural: str, namespaced: bool, columns: tuple[Column, ...] = cluster.DATED
) -> Kind:
    return Kind(
        "rbac.authorization.k8s.io", "v1", kind, plural, _RBAC,
        namespaced=namespaced,
        columns=columns,
        built=True,
    )  # fmt: skip


def _review(group: str, module: str, kind: str, namespaced: bool = False) -> Kind:
    """A question that is answered, not stored."""
    plural = kind.lower() + "s"
    return Kind(
        group, "v1", kind, plural, module, namespaced=namespaced, verbs=("create",), built=True
    )


def _admission(
    kind: str, plural: str, columns: tuple[Column, ...], *, status: bool = False
) -> Kind:
    return Kind(
        "admissionregistration.k8s.io", "v1", kind, plural, _ADMISSION,
        namespaced=False,
        categories=("api-extensions",),
        subresources=("status",) if status else (),
        columns=columns,
        built=True,
    )  # fmt: skip


KINDS = (
    _rbac("Role", "roles", namespaced=True),
    _rbac("RoleBinding", "rolebindings", namespaced=True, columns=roles.BINDINGS),
    _rbac("ClusterRole", "clusterroles", namespaced=False),
    _rbac("ClusterRoleBinding", "clusterrolebindings", namespaced=False, columns=roles.BINDINGS),
    _review("authentication.k8s.io", _AUTHENTICATION, "TokenReview"),
    _review("authentication.k8s.io", _AUTHENTICATION, "SelfSubjectReview"),
    _review("authorization.k8s.io", _AUTHORIZATION, "SubjectAccessReview"),
    _review("authorization.k8s.io", _AUTHORIZATION, "SelfSubjectAccessReview"),
    _review("authorization.k8s.io", _AUTHORIZATION, "SelfSubjectRulesReview"),
    _review("authorization.k8s.io", _AUTHORIZATION, "LocalSubjectAccessReview", namespaced=True),
    Kind(
        "certificates.k8s.io", "v1", "CertificateSigningRequest", "certificatesigningrequests",
        "certificates.v1.certificates_pb2", ("csr",),
        namespaced=False,
        subresources=("approval", "status"),
        columns=certificates.REQUESTS,
        selectable={"spec.signerName": lambda request: request.spec.signerName},
        built=True,
    ),
    Kind(
        "apiextensions.k8s.io", "v1", "CustomResourceDefinition", "customresourcedefinitions",
        "apiextensions.v1.apiextensions_pb2", ("crd", "crds"),
        namespaced=False,
        categories=("api-extensions",),
        subresources=("status",),
        columns=cluster.DATED,
        built=True,
    ),
    Kind(
        "apiregistration.k8s.io", "v1", "APIService", "apiservices",
        "apiregistration.v1.apiregistration_pb2",
        namespaced=False,
        categories=("api-extensions",),
        subresources=("status",),
        columns=apiservices.COLUMNS,
        built=True,
    ),
    _admission(
        "ValidatingWebhookConfiguration", "validatingwebhookconfigurations", admission.WEBHOOKS
    ),
    _admission(
        "MutatingWebhookConfiguration", "mutatingwebhookconfigurations", admission.WEBHOOKS
    ),
    _admission(
        "ValidatingAdmissionPolicy", "validatingadmissionpolicies", admission.VALIDATING,
        status=True,
    ),
    _admission(
        "ValidatingAdmissionPolicyBinding", "validatingadmissionpolicybindings", admission.BINDINGS
    ),
    _admission("MutatingAdmissionPolicy", "mutatingadmissionpolicies", admission.MUTATING),
    _admission(
        "MutatingAdmissionPolicyBinding", "mutatingadmissionpolicybindings", admission.BINDINGS
    ),
)  # fmt: skip
