"""Which of a machine's settings are the same throughout a cluster, so that `join` copies them.

Pure module: no I/O, clock or randomness.
"""

from pathlib import Path

FILE = Path("/etc/holdfast/machine.yaml")
CONTROL_DIR = Path("/var/lib/holdfast/control")
"""The data directory of the control node that FILE describes."""
PREFIX = "holdfast_"
"""What precedes a setting's name in FILE, which makes it the name of an Ansible variable."""

FOR_NODES = (
    "port",
    "service_cidr",
    "pod_cidr",
    "dns_servers",
    "http_proxy",
    "no_proxy",
    "proxy_mode",
    "pod_routing",
    "log_level",
)
FOR_CONTROL_NODES = (
    "store",
    "public_api",
    "floating_address",
    "control_plane_endpoint",
    "tls_sans",
    "placement",
    "rebalance",
    "dashboard",
    "tracing",
    "otlp_endpoint",
    "otlp_protocol",
    "otlp_headers_file",
    "gateway_trace_ratio",
    "state_metrics",
    "api_workers",
    "node_monitor_grace_period",
    "unreachable_toleration_seconds",
    "not_ready_toleration_seconds",
    "change_history_hours",
    "change_history_mib",
    "database_quota_mib",
    "backup_directories",
)
"""The further settings of control nodes. A token for nodes does not reveal them."""
