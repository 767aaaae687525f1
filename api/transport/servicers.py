"""Derive the handlers of a gRPC service from its protobuf descriptor.

A servicer is an object whose methods have the names of the service's, and exchange its messages.
"""

from __future__ import annotations

from types import ModuleType

from google.protobuf import message_factory

from holdfast.api.transport.handlers import MethodHandler, ServiceHandler


def service_handler(module: ModuleType, name: str, servicer: object) -> ServiceHandler:
    """Return the handler of the service `name`, which the `_pb2` module `module` defines.

    Calls of the methods that `servicer` lacks fail with UNIMPLEMENTED.
    """
    service = module.DESCRIPTOR.services_by_name[name]
    methods = {
        method.name: MethodHandler(
            getattr(servicer, method.name),
            method.client_streaming,
            method.server_streaming,
            message_factory.GetMessageClass(method.input_type).FromString,
            message_factory.GetMessageClass(method.output_type).SerializeToString,
        )
        for method in service.methods
        if hasattr(servicer, method.name)
    }
    return ServiceHandler(service.full_name, methods)
