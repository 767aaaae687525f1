"""Pods for the tests that run hollow nodes against a control node."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core


def pod(number):
    message = core.Pod()
    message.metadata.name, message.metadata.namespace = f"web-{number}", "default"
    message.spec.terminationGracePeriodSeconds = 5
    main_container = message.spec.containers.add(name="main", image="any:1")
    main_container.readinessProbe.handler.tcpSocket.port.intVal = 80
    message.spec.initContainers.add(name="init", image="any:1")
    return message


def ready(current):
    """Return whether the pod `current` is Running and Ready."""
    conditions = {item.type: item.status for item in current.status.conditions}
    return current.status.phase == "Running" and conditions.get("Ready") == "True"
