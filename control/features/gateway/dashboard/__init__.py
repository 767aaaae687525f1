"""The dashboard's form that deploys an image, and its list of the applications' certificates."""

from holdfast.control.dashboard.extensions import DashboardExtensions
from holdfast.control.features.gateway.dashboard import certificates, deploy


def register(dashboard: DashboardExtensions) -> None:
    """Add the actions."""
    dashboard.actions.update(
        deploy=deploy.deploy,
        directions=deploy.send_directions,
        issuers=deploy.list_issuers,
        certificates=certificates.list_certificates,
    )
