"""The values of the text fields in the rows that `Applications/Report` returns.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum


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
