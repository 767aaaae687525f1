"""The dashboard's page of a site or a Compose project, and its forms.

They call what `holdfast deploy` and `holdfast app` call, as the signed-in user. Each module is
imported at its first use, so that an idle control node does not load the Compose loader.
"""

from __future__ import annotations

import sys
from functools import partial
from typing import TYPE_CHECKING

from holdfast.system.process.imports import preload

if TYPE_CHECKING:
    from holdfast.control.dashboard.extensions import DashboardExtensions
    from holdfast.control.dashboard.fields import JsonFields
    from holdfast.control.dashboard.viewer import DashboardViewer, Send

_ACTIONS = {
    "deploy": ("deploy", "deploy"),
    "edit-site": ("deploy", "edit"),
    "application": ("summary", "send_summary"),
    "application-machines": ("machines", "send_machines"),
    "releases": ("summary", "follow_releases"),
    "undo-release": ("tasks", "undo"),
    "add-host": ("tasks", "add_host"),
    "remove-host": ("tasks", "remove_host"),
    "remove-application": ("tasks", "remove"),
    "variables": ("variables", "follow_names"),
    "variable": ("variables", "follow_value"),
    "set-variables": ("variables", "set_from_text"),
    "set-variable": ("variables", "set_one"),
    "unset-variable": ("variables", "unset"),
    "release-staged": ("variables", "release_staged"),
    "discard-staged": ("variables", "discard_staged"),
    "restart-services": ("lifecycle", "restart"),
    "stop-services": ("lifecycle", "stop"),
    "start-services": ("lifecycle", "start"),
    "scale-services": ("lifecycle", "scale"),
    "maintenance": ("lifecycle", "switch_maintenance"),
    "run": ("runs", "run_command"),
    "run-task": ("runs", "run_task"),
}
"""The module and the function of each verb."""


def register(dashboard: DashboardExtensions) -> None:
    """Add the actions."""
    for verb, (module, function) in _ACTIONS.items():
        dashboard.actions[verb] = partial(_run, f"{__name__}.{module}", function)


async def _run(
    module: str, function: str, viewer: DashboardViewer, fields: JsonFields, send: Send
) -> None:
    await preload(module)
    await getattr(sys.modules[module], function)(viewer, fields, send)
