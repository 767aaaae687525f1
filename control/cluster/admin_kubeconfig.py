"""Keep the administrator's kubeconfig on a control node up to date with the cluster's members."""

from __future__ import annotations

import structlog

from holdfast.api import ip_families, kubeconfig
from holdfast.api.errors import ApiError
from holdfast.control.access.ca import CertificateAuthority
from holdfast.control.config import ControlConfig

log = structlog.get_logger()


def write(
    config: ControlConfig, ca: CertificateAuthority, cluster_id: str, endpoints: tuple[str, ...]
) -> None:
    """Write the kubeconfig, if there is to be one, with this node's addresses first.

    If that fails (a full disk, invalid YAML), the old file stays. One valid address is enough for a
    client to discover the others.
    """
    if (path := config.kubeconfig) is None:
        return
    own_endpoints = [address for address in config.endpoints if address in endpoints]
    ordered = tuple(dict.fromkeys((*own_endpoints, *endpoints)))
    host, port = config.public_address
    server = f"https://{ip_families.host_port(host, port or kubeconfig.REST_PORT)}"
    admin = ca.admin(ordered, cluster_id)
    try:
        kubeconfig.update(path, kubeconfig.ours(admin, server))
    except (ApiError, OSError) as error:
        log.warning("kubeconfig not written", path=str(path), error=str(error))
