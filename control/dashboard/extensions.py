"""What the page may ask for beyond objects and lists. Features add to it in their `dashboard`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import cache
from typing import TYPE_CHECKING

from holdfast.api.feature_table import register_features
from holdfast.api.rpc.v1 import overview_pb2, planning_pb2

if TYPE_CHECKING:
    from google.protobuf.descriptor import FileDescriptor, MethodDescriptor

    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.dashboard.fields import JsonFields
    from holdfast.control.dashboard.viewer import DashboardViewer, Send


class DashboardExtensions:
    """The actions and calls of the page. All of them run with the user's credentials."""

    def __init__(self) -> None:
        self.actions: dict[str, Callable[[DashboardViewer, JsonFields, Send], Awaitable[None]]] = {}
        """By verb. An action sends data or its progress to the page, and may raise ApiError."""
        self.drain_previews: list[Callable[[Client, str, list[Pod], Send], Awaitable[None]]] = []
        """They get a node and the pods that a drain would evict, and send further consequences."""
        self.methods: dict[str, MethodDescriptor] = {}
        """The gRPC methods that the page may call, by "Service/Method"."""

    def allow_calls(self, file: FileDescriptor, *names: str) -> None:
        """Let the page call the named methods of a .proto file, or all. None of them may write."""
        for service in file.services_by_name.values():
            for method in service.methods:
                if not names or method.name in names:
                    self.methods[f"{service.name}/{method.name}"] = method


@cache
def extensions() -> DashboardExtensions:
    """Return the extensions. The first call imports them, so make it outside the event loop."""
    dashboard = DashboardExtensions()
    dashboard.allow_calls(overview_pb2.DESCRIPTOR)
    dashboard.allow_calls(planning_pb2.DESCRIPTOR, "Why", "Drain")
    return register_features("control", "dashboard", dashboard)
