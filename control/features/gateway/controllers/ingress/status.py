"""The status of an Ingress: the gateway's addresses, and the most serious problem on each port.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence

from holdfast.api.features.gateway.ingress.problems import IngressProblem, IngressReason
from holdfast.api.networking.v1.networking_pb2 import Ingress, IngressLoadBalancerStatus
from holdfast.control.features.gateway.controllers.ingress import frontends

ERROR_PREFIX = "holdfast.dev/"


def load_balancer_status(
    addresses: Sequence[tuple[str, str]], problems: Sequence[IngressProblem]
) -> IngressLoadBalancerStatus:
    """Return the status. While there is no address, errors are in an entry without one."""
    errors = {}
    for reason, _, _ in reversed(problems):
        if reason is IngressReason.INVALID_CERTIFICATE:
            errors[frontends.HTTPS_PORT] = ERROR_PREFIX + reason
        elif reason is not IngressReason.UNSUPPORTED_ANNOTATION:
            errors = dict.fromkeys(frontends.PORTS, ERROR_PREFIX + reason)
    status = IngressLoadBalancerStatus()
    for ip, hostname in addresses or ([("", "")] if errors else []):
        item = status.ingress.add(ip=ip or None, hostname=hostname or None)
        for port in frontends.PORTS:
            item.ports.add(port=port, protocol="TCP", error=errors.get(port))
    return status


def status_managers(ingress: Ingress) -> set[str]:
    """Return the field managers that wrote the entries of the status.

    The addresses cannot show whose they are: with host ports, another controller has the same ones.
    """
    if not ingress.status.loadBalancer.ingress:
        return set()
    return {
        entry.manager
        for entry in ingress.metadata.managedFields
        if entry.subresource == "status"
        and (not entry.fieldsV1.Raw or b'"f:ingress"' in entry.fieldsV1.Raw)  # untracked or owned
    }
