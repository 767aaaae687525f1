"""Tells the pods of applications that may be schedulers, which must not run twice.

A release stops such a pod before it starts the next, and so does whatever else replaces it on
purpose. `control.controllers.stop_orders` applies the same rule to pods that are already stopping.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import intorstring, listening_ports
from holdfast.api.objects.application_labels import PROCESS_ANNOTATION, WEB_PROCESS, application_in

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.core.v1.core_pb2 import Pod


def runs_alone(deployment: Deployment, pod: Pod) -> bool:
    """Return whether a ready pod is the only one, listens nowhere, and asks for no overlap."""
    spec, process = deployment.spec, pod.metadata.annotations.get(PROCESS_ANNOTATION)
    unavailable = intorstring.resolve(spec.strategy.rollingUpdate.maxUnavailable, 1, round_up=True)
    if application_in(deployment.metadata.labels) is None or spec.replicas != 1 or not unavailable:
        return False
    if process:
        return process != WEB_PROCESS
    return listening_ports.is_observed(pod) and not listening_ports.reported(pod)
