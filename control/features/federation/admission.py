"""Admits the objects of a federation, and the Service ranges of its members.

Only the leader creates FederationMembers. Labels and permissions are changed in the coordinator,
and endpoints in the member itself, because a change made elsewhere would be overwritten at once.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from ipaddress import ip_network
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.federation import federation
from holdfast.api.features.federation.multicluster import EXPORTED_SERVICES
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.field_errors import IMMUTABLE, FieldErrors
from holdfast.api.objects.rules.addresses import CIDRS
from holdfast.control.features.federation.placement import admission as placement
from holdfast.control.registry.addresses.ranges import is_within
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.addresses import CoreServiceCidrStrategy
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.system.network.ip_families import IpRange

if TYPE_CHECKING:
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService

_COORDINATOR_FIELDS = ("mayCoordinate", "gracePeriodSeconds")
_OWN_FIELDS = ("endpoints", "fixedEndpoints")


class FederationMemberStrategy(Strategy):
    """Lets users change a FederationMember only in the cluster that decides on the field."""

    checks_permissions = True

    def admit(
        self, new: FederationMember, old: FederationMember | None, context: RequestContext
    ) -> None:
        if context.caller.is_controller:
            return
        if old is None:
            message = "a FederationMember is created by `holdfast federation init` or `join`"
            raise ApiError(Reason.FORBIDDEN, message, federation.RESOURCE, new.metadata.name)
        errors, elsewhere = FieldErrors(), placement.other_coordinator(context)
        in_coordinator = f'can be changed only in the coordinator, "{elsewhere}"'
        if new.metadata.finalizers != old.metadata.finalizers:
            errors.forbidden("metadata.finalizers", IMMUTABLE)
        if new.metadata.ownerReferences:
            errors.forbidden("metadata.ownerReferences", "a member cannot have an owner")
        if elsewhere and dict(new.metadata.labels) != dict(old.metadata.labels):
            errors.forbidden("metadata.labels", in_coordinator)
        _check_spec(new, old, in_coordinator if elsewhere else "", errors)
        if errors:
            raise invalid("FederationMember", new.metadata.name, errors)

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if not context.caller.is_controller:
            errors.forbidden("status", "only Holdfast writes the status of a FederationMember")
        return errors

    def check_removal(self, old: FederationMember, context: RequestContext) -> None:
        if context.caller.is_controller:
            return
        if federation.is_local(old):
            message = "Holdfast removes this cluster's own member when it has left the federation"
        elif coordinator := placement.other_coordinator(context):
            message = f'a member can be removed only in the coordinator, "{coordinator}"'
        else:
            return
        raise ApiError(Reason.FORBIDDEN, message, federation.RESOURCE, old.metadata.name)


def _check_spec(
    new: FederationMember, old: FederationMember, not_coordinator: str, errors: FieldErrors
) -> None:
    """Report forbidden changes. `not_coordinator` is the error if another cluster coordinates."""
    for field in new.spec.DESCRIPTOR.fields:
        name, path = field.name, f"spec.{field.name}"
        if getattr(new.spec, name) == getattr(old.spec, name):
            if name == "membership" and federation.is_local(new) != federation.is_local(old):
                errors.forbidden(path, IMMUTABLE)
        elif name in _COORDINATOR_FIELDS:
            if not_coordinator:
                errors.forbidden(path, not_coordinator)
        elif name not in _OWN_FIELDS:
            errors.forbidden(path, IMMUTABLE)
        elif not federation.is_local(old):
            errors.forbidden(path, f'can be changed only in "{old.metadata.name}"')
        elif name == "endpoints" and not new.spec.fixedEndpoints:
            errors.forbidden(path, "set spec.fixedEndpoints to choose them")


class ExportedServiceStrategy(Strategy):
    """Lets only controllers create ExportedServices, which they do only in a federation."""

    checks_permissions = True

    def admit(self, new: ExportedService, old: object, context: RequestContext) -> None:
        if old is None and not context.caller.is_controller:
            message = "Holdfast creates ExportedServices; create a ServiceExport instead"
            raise ApiError(Reason.FORBIDDEN, message, EXPORTED_SERVICES, new.metadata.name)


class _MemberCidrStrategy(CoreServiceCidrStrategy):
    """Keeps a member within its ranges, because only a join checks them against the others'."""

    def rejection(self, name: str, network: IpRange, context: RequestContext) -> str:
        rejection = super().rejection(name, network, context)
        if rejection or is_within(network, context.ranges.service_ranges):
            return rejection
        for entry in context.view.by_index(federation.RESOURCE, federation.LOCAL_INDEX, "true"):
            published = entry.message.spec.serviceCIDRs
            if not is_within(network, tuple(map(ip_network, published))):
                return (
                    f"must be within the ranges with which this cluster joined its federation "
                    f"({', '.join(published)}): leave the federation, add the range, and join again"
                )
        return ""


STRATEGIES = {
    federation.RESOURCE: FederationMemberStrategy(),
    EXPORTED_SERVICES: ExportedServiceStrategy(),
    CIDRS: _MemberCidrStrategy(),
}


def register(admission: AdmissionRegistry) -> None:
    """Add the strategies, and guard template namespaces and their templates."""
    admission.add_strategies(STRATEGIES | placement.STRATEGIES)
    plugin = AdmissionPlugin(
        validate=placement.admit_namespace, validate_status=placement.label_changes
    )
    admission.add_plugin(["namespaces"], plugin)
    plugin = AdmissionPlugin(admit_template=placement.require_coordinator)
    admission.add_plugin(template_namespaces.KINDS, plugin)
