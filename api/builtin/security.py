"""Declarations of the kinds for access control, admission and API extensions.

These are RBAC, authentication and authorization reviews, certificate signing requests, CRDs,
APIServices, admission webhooks and admission policies.

`api.builtin` explains how to read a declaration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.kinds.columns import cluster, security
from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.objects import rules
from holdfast.api.values import names

ORDER = 4
"""The position of these kinds in discovery documents. Lower numbers come first."""

_CREATE = ("create",)
_RBAC_GROUP = "rbac.authorization.k8s.io"
_ADMISSION_GROUP = "admissionregistration.k8s.io"
_RBAC = "rbac.v1.rbac_pb2"
_AUTHENTICATION = "authentication.v1.authentication_pb2"
_AUTHORIZATION = "authorization.v1.authorization_pb2"
_ADMISSION = "admissionregistration.v1.admissionregistration_pb2"


def _review(group: str, module: str, kind: str, node_verbs: tuple[str, ...] = ()) -> BuiltinKind:
    """Declare a cluster-scoped review: a request that is answered on create and never stored."""
    plural = kind.lower() + "s"
    return BuiltinKind(
        group,
        "v1",
        kind,
        plural,
        module,
        namespaced=False,
        verbs=_CREATE,
        node_verbs=node_verbs,
        built=True,
    )


def _binding_indexes() -> CacheIndexes:
    from holdfast.api.objects import rbac_subjects

    return CacheIndexes(multi={rbac_subjects.SUBJECT: rbac_subjects.binding_keys})


def _crd_indexes() -> CacheIndexes:
    from holdfast.api.crd.definitions import KIND_INDEX

    def defined_kind(crd: Any) -> str:
        return str(crd.status.acceptedNames.kind or crd.spec.names.kind)

    return CacheIndexes({KIND_INDEX: defined_kind})


KINDS = (
    BuiltinKind(
        _RBAC_GROUP, "v1", "Role", "roles", _RBAC,
        columns=cluster.CREATED_AT,
        rules=lambda: KindRules(validate=rules.rbac.validate_role, name_rule=names.path_segment),
        read_role="admin", write_role="admin",
        built=True,
    ),
    BuiltinKind(
        _RBAC_GROUP, "v1", "RoleBinding", "rolebindings", _RBAC,
        columns=security.ROLE_BINDINGS,
        rules=lambda: KindRules(
            rules.rbac.default_binding,
            rules.rbac.validate_binding,
            rules.rbac.validate_binding_update,
            name_rule=names.path_segment,
        ),
        indexes=_binding_indexes,
        read_role="admin", write_role="admin",
        built=True,
    ),
    BuiltinKind(
        _RBAC_GROUP, "v1", "ClusterRole", "clusterroles", _RBAC,
        namespaced=False,
        columns=cluster.CREATED_AT,
        rules=lambda: KindRules(
            validate=rules.rbac.validate_cluster_role, name_rule=names.path_segment
        ),
        built=True,
    ),
    BuiltinKind(
        _RBAC_GROUP, "v1", "ClusterRoleBinding", "clusterrolebindings", _RBAC,
        namespaced=False,
        columns=security.ROLE_BINDINGS,
        rules=lambda: KindRules(
            rules.rbac.default_binding,
            rules.rbac.validate_cluster_binding,
            rules.rbac.validate_binding_update,
            name_rule=names.path_segment,
        ),
        indexes=_binding_indexes,
        built=True,
    ),
    _review("authentication.k8s.io", _AUTHENTICATION, "TokenReview"),
    _review("authentication.k8s.io", _AUTHENTICATION, "SelfSubjectReview", node_verbs=_CREATE),
    _review("authorization.k8s.io", _AUTHORIZATION, "SubjectAccessReview"),
    _review("authorization.k8s.io", _AUTHORIZATION, "SelfSubjectAccessReview", node_verbs=_CREATE),
    _review("authorization.k8s.io", _AUTHORIZATION, "SelfSubjectRulesReview", node_verbs=_CREATE),
    BuiltinKind(
        "authorization.k8s.io", "v1", "LocalSubjectAccessReview", "localsubjectaccessreviews",
        _AUTHORIZATION,
        verbs=_CREATE,
        write_role="admin",
        built=True,
    ),
    BuiltinKind(
        "certificates.k8s.io", "v1", "CertificateSigningRequest", "certificatesigningrequests",
        "certificates.v1.certificates_pb2", ("csr",),
        namespaced=False,
        subresources=("approval", "status"),
        columns=security.CERTIFICATE_REQUESTS,
        selectable={"spec.signerName": lambda request: request.spec.signerName},
        rules=lambda: KindRules(
            validate=rules.certificate_requests.validate, name_rule=names.path_segment
        ),
        built=True,
    ),
    BuiltinKind(
        "apiextensions.k8s.io", "v1", "CustomResourceDefinition", "customresourcedefinitions",
        "apiextensions.v1.apiextensions_pb2", ("crd", "crds"),
        namespaced=False,
        categories=("api-extensions",),
        subresources=("status",),
        columns=cluster.CREATED_AT,
        validated_with_cel=True,
        indexes=_crd_indexes,
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        "apiregistration.k8s.io", "v1", "APIService", "apiservices",
        "apiregistration.v1.apiregistration_pb2",
        namespaced=False,
        categories=("api-extensions",),
        subresources=("status",),
        columns=cluster.API_SERVICES,
        rules=lambda: KindRules(
            rules.apiservices.default, rules.apiservices.validate, name_rule=names.path_segment
        ),
        built=True,
    ),
    BuiltinKind(
        _ADMISSION_GROUP, "v1", "ValidatingWebhookConfiguration",
        "validatingwebhookconfigurations", _ADMISSION,
        namespaced=False,
        categories=("api-extensions",),
        columns=security.WEBHOOKS,
        validated_with_cel=True,
        built=True,
    ),
    BuiltinKind(
        _ADMISSION_GROUP, "v1", "MutatingWebhookConfiguration",
        "mutatingwebhookconfigurations", _ADMISSION,
        namespaced=False,
        categories=("api-extensions",),
        columns=security.WEBHOOKS,
        validated_with_cel=True,
        built=True,
    ),
    BuiltinKind(
        _ADMISSION_GROUP, "v1", "ValidatingAdmissionPolicy",
        "validatingadmissionpolicies", _ADMISSION,
        namespaced=False,
        categories=("api-extensions",),
        subresources=("status",),
        columns=security.VALIDATING,
        validated_with_cel=True,
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        _ADMISSION_GROUP, "v1", "ValidatingAdmissionPolicyBinding",
        "validatingadmissionpolicybindings", _ADMISSION,
        namespaced=False,
        categories=("api-extensions",),
        columns=security.POLICY_BINDINGS,
        validated_with_cel=True,
        built=True,
    ),
    BuiltinKind(
        _ADMISSION_GROUP, "v1", "MutatingAdmissionPolicy",
        "mutatingadmissionpolicies", _ADMISSION,
        namespaced=False,
        categories=("api-extensions",),
        columns=security.MUTATING,
        validated_with_cel=True,
        built=True,
    ),
    BuiltinKind(
        _ADMISSION_GROUP, "v1", "MutatingAdmissionPolicyBinding",
        "mutatingadmissionpolicybindings", _ADMISSION,
        namespaced=False,
        categories=("api-extensions",),
        columns=security.POLICY_BINDINGS,
        validated_with_cel=True,
        built=True,
    ),
)  # fmt: skip
