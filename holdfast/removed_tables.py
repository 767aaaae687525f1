"""The tables that earlier releases wrote out in full, and to which features now add their entries.

Like `holdfast.removed`, this module is reached only through `renamed.toml`.
"""

from holdfast.api.describe import hooks, pages
from holdfast.cli import main
from holdfast.netproxy import cluster_state

COMMANDS = main.all_commands()
PAGES = {**pages.CORE_PAGES, **hooks.describers().pages}
RESOURCES = cluster_state.watched_resources()
