"""What the dashboard shows about host names, and its list of the applications' certificates."""

from holdfast.control.dashboard.extensions import DashboardExtensions
from holdfast.control.features.gateway.dashboard import certificates, hosts


def register(dashboard: DashboardExtensions) -> None:
    """Add the actions."""
    dashboard.actions.update(
        directions=hosts.send_directions,
        issuers=hosts.list_issuers,
        certificates=certificates.list_certificates,
    )
