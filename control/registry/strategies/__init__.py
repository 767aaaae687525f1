"""What each kind does differently when it is written: one small class a kind, generic first.

Pure package. `of(kind)` finds the strategy; a kind without an entry behaves generically.
"""

from __future__ import annotations

from holdfast.api.customs.definitions import DEFINITIONS
from holdfast.api.customs.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.objects import flows
from holdfast.api.objects.apiservices.rules import RESOURCE as API_SERVICES
from holdfast.api.objects.certificates.rules import RESOURCE as CERTIFICATES
from holdfast.api.objects.strategies.addresses import ADDRESSES, CIDRS
from holdfast.control.registry.strategies.customs import (
    APIServiceStrategy,
    CustomStrategy,
    DefinitionStrategy,
)
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.registry.strategies.ingresses import IngressStrategy
from holdfast.control.registry.strategies.jobs import JobStrategy
from holdfast.control.registry.strategies.namespaces import NamespaceStrategy
from holdfast.control.registry.strategies.nodes import NodeStrategy
from holdfast.control.registry.strategies.pods import PodStrategy
from holdfast.control.registry.strategies.rights.policies import (
    PolicyBindingStrategy,
    PolicyStrategy,
    ValidatingStrategy,
)
from holdfast.control.registry.strategies.rights.roles import (
    BindingStrategy,
    CertificateStrategy,
    RoleStrategy,
)
from holdfast.control.registry.strategies.secrets import SecretStrategy
from holdfast.control.registry.strategies.services import ServiceStrategy
from holdfast.control.registry.strategies.sharing.addresses import AddressStrategy, CidrStrategy
from holdfast.control.registry.strategies.sharing.devices import DeviceStrategy
from holdfast.control.registry.strategies.sharing.flows import FlowStrategy
from holdfast.control.registry.strategies.storage import ClaimStrategy, VolumeStrategy
from holdfast.control.registry.strategies.workloads import PodTemplateStrategy, WorkloadStrategy

__all__ = ["Strategy", "has_addresses", "of"]

_GENERIC = Strategy()
_ROLE, _BINDING = RoleStrategy(), BindingStrategy()
_WORKLOAD = WorkloadStrategy()
_POLICY = PolicyStrategy()
_ADMISSION = "admissionregistration.k8s.io"
_STRATEGIES: dict[str, Strategy] = {
    API_SERVICES: APIServiceStrategy(),
    CERTIFICATES: CertificateStrategy(),
    "clusterrolebindings.rbac.authorization.k8s.io": _BINDING,
    "clusterroles.rbac.authorization.k8s.io": _ROLE,
    DEFINITIONS: DefinitionStrategy(),
    ADDRESSES: AddressStrategy(),
    CIDRS: CidrStrategy(),
    flows.LEVELS: FlowStrategy(),
    flows.SCHEMAS: FlowStrategy(),
    **{
        f"{plural}.resource.k8s.io": DeviceStrategy()
        for plural in (
            "deviceclasses",
            "resourceclaims",
            "resourceclaimtemplates",
            "resourceslices",
        )
    },
    "daemonsets.apps": _WORKLOAD,
    "deployments.apps": _WORKLOAD,
    "ingresses.networking.k8s.io": IngressStrategy(),
    "jobs.batch": JobStrategy(),
    f"mutatingadmissionpolicies.{_ADMISSION}": _POLICY,
    f"mutatingadmissionpolicybindings.{_ADMISSION}": PolicyBindingStrategy(
        f"mutatingadmissionpolicies.{_ADMISSION}"
    ),
    "namespaces": NamespaceStrategy(),
    "nodes": NodeStrategy(),
    "persistentvolumeclaims": ClaimStrategy(),
    "persistentvolumes": VolumeStrategy(),
    "pods": PodStrategy(),
    "podtemplates": PodTemplateStrategy(),
    "replicasets.apps": _WORKLOAD,
    "replicationcontrollers": _WORKLOAD,
    "rolebindings.rbac.authorization.k8s.io": _BINDING,
    "roles.rbac.authorization.k8s.io": _ROLE,
    "secrets": SecretStrategy(),
    "services": ServiceStrategy(),
    "statefulsets.apps": _WORKLOAD,
    f"validatingadmissionpolicies.{_ADMISSION}": ValidatingStrategy(),
    f"validatingadmissionpolicybindings.{_ADMISSION}": PolicyBindingStrategy(
        f"validatingadmissionpolicies.{_ADMISSION}"
    ),
}


def of(kind: Kind) -> Strategy:
    """The strategy of a kind."""
    if isinstance(kind, CustomKind):
        return CustomStrategy(kind)
    return _STRATEGIES.get(kind.resource, _GENERIC)


def has_addresses(resource: str) -> bool:
    """Whether writes of a resource may take or free addresses."""
    return _STRATEGIES.get(resource, _GENERIC).has_addresses
