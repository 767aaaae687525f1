"""The paths of an installed machine. They are the same with the package and with Ansible.

Pure module: no I/O, clock or randomness.
"""

from pathlib import Path

from holdfast.api.features.enrollment import cluster_settings

SETTINGS = cluster_settings.FILE
SETTINGS_DIR = SETTINGS.parent
UNFINISHED = SETTINGS_DIR / "unfinished"
"""Exists from the first change of `init`, `join` or `leave` until the last, and names it."""
UNITS = Path("/etc/systemd/system")
CONTROL_UNIT = "holdfast-control.service"
NODE_UNITS = ("holdfast-node.service", "holdfast-netproxy.service")
COMMAND = Path("/usr/local/bin/holdfast")
CURRENT_COMMAND = Path("/opt/holdfast/current/bin/holdfast")
CONTROL_DIR = cluster_settings.CONTROL_DIR
DATA = CONTROL_DIR.parent
SETTINGS_COPY = DATA / "applied-settings.yaml"
"""The settings from which the units were last rendered, in case SETTINGS is lost."""
NODE_DIR = DATA / "node"
CREDENTIALS = NODE_DIR / "credentials"
KUBECONFIG = DATA / "admin.kubeconfig"
