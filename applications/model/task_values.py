"""The values of those of Swarm's placeholders that are the same in all pods of a service.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping

from holdfast.api.objects import task_templates

_LABEL = re.compile(r'index \.Service\.Labels "([^"\\]*)"|\.Service\.Labels\.(\w+)')
_STACK_LABEL = "com.docker.stack.namespace"


def swarm_name(application: str, service: str) -> str:
    """Return the name that Swarm gives to a service of a stack."""
    return f"{application}_{service}"


def constants(
    application: str, service: str, labels: Mapping[str, str], placeholders: Iterable[str]
) -> dict[str, str]:
    """Return the value of each of some placeholders that has one, and of the service's name."""
    name, labels = swarm_name(application, service), {**labels, _STACK_LABEL: application}
    known = {
        ".Service.ID": hashlib.sha256(name.encode()).hexdigest()[: task_templates.ID_LENGTH],
        ".Node.Platform.OS": "linux",
    }
    found = {task_templates.SERVICE_NAME: name}
    for placeholder in placeholders:
        if match := _LABEL.fullmatch(placeholder):
            found[placeholder] = labels.get(match[1] or match[2], "")
        elif placeholder in known:
            found[placeholder] = known[placeholder]
    return found
