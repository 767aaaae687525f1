"""The name of the gRPC service Applications, and the values of the text fields in its reports.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum

SERVICE = "holdfast.api.rpc.v1.Applications"


class DockerState(StrEnum):
    """The state of a container, in Docker's words."""

    CREATED = "created"
    RUNNING = "running"
    RESTARTING = "restarting"
    EXITED = "exited"


class DockerHealth(StrEnum):
    """The result of a container's health check, in Docker's words."""

    NONE = ""
    """The container has no check, or does not run."""
    STARTING = "starting"
    HEALTHY = "healthy"
    UNHEALTHY = "unhealthy"


class ServiceState(StrEnum):
    """What a service is doing."""

    RUNNING = "Running"
    STARTING = "Starting"
    """Some of its pods are not ready or not replaced yet, and nothing suggests a fault."""
    FAILING = "Failing"
    STOPPING = "Stopping"
    STOPPED = "Stopped"
    SCHEDULED = "Scheduled"
    """It is a task that waits for its next time."""
    COMPLETED = "Completed"


class PodPurpose(StrEnum):
    """What a pod of an application runs."""

    SERVICE = ""
    RELEASE = "release"
    """A service's release command."""
    RUN = "run"
    """A one-off command."""
