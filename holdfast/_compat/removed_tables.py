"""The tables that earlier releases wrote out in full. Features now add their entries to most.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

import grpc

from holdfast.api.builtin import network
from holdfast.api.describe import hooks, pages
from holdfast.api.features.gateway import kinds
from holdfast.cli import main
from holdfast.control.access import plugins
from holdfast.control.access.rbac import bootstrap_policy
from holdfast.netproxy import cluster_state

GRPC_CODES = {code.value[0]: code for code in grpc.StatusCode}
COMMANDS = main.all_commands()
PAGES = {**pages.CORE_PAGES, **hooks.describers().pages}
NETWORK_KINDS = (*network.KINDS[:2], *kinds.KINDS, *network.KINDS[2:])
ROLES = "\n".join([bootstrap_policy.CORE_ROLES, *plugins.registered().roles])
BINDINGS = "\n".join([bootstrap_policy.CORE_BINDINGS, *plugins.registered().bindings])
RESOURCES = cluster_state.watched_resources()
