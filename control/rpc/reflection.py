"""The standard gRPC reflection service, from which tools such as grpcurl learn the API's schema.

It answers from the descriptors that the process has loaded. Only the messages come from
grpcio-reflection, because its servicer imports grpcio.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from typing import Any

from google.protobuf import descriptor_pool
from grpc_reflection.v1alpha import reflection_pb2 as wire

from holdfast.api.transport import servicers
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import StatusCode

NAME = "grpc.reflection.v1alpha.ServerReflection"


class ReflectionService:
    """Lists itself and `services`, and returns the files that define any loaded symbol."""

    def __init__(self, services: Iterable[str]) -> None:
        self._services = sorted({*services, NAME})

    def handler(self) -> ServiceHandler:
        """Return the service's gRPC handler."""
        return servicers.service_handler(wire, "ServerReflection", self)

    async def ServerReflectionInfo(  # noqa: N802
        self, requests: AsyncIterator[wire.ServerReflectionRequest], _call: ServerCall
    ) -> AsyncIterator[wire.ServerReflectionResponse]:
        """Answer each request. An error is a response too, and does not end the call."""
        async for request in requests:
            try:
                response = self._answer(request)
            except KeyError:
                response = _error(StatusCode.NOT_FOUND, "not found")
            response.original_request.CopyFrom(request)
            yield response

    def _answer(self, request: wire.ServerReflectionRequest) -> wire.ServerReflectionResponse:
        """Return the response to a request. Raise KeyError if it names something unknown."""
        pool = descriptor_pool.Default()
        match request.WhichOneof("message_request"):
            case "list_services":
                services = [wire.ServiceResponse(name=name) for name in self._services]
                listed = wire.ListServiceResponse(service=services)
                return wire.ServerReflectionResponse(list_services_response=listed)
            case "file_by_filename":
                return _files(pool.FindFileByName(request.file_by_filename))
            case "file_containing_symbol":
                return _files(pool.FindFileContainingSymbol(request.file_containing_symbol))
            case "file_containing_extension":
                wanted = request.file_containing_extension
                message = pool.FindMessageTypeByName(wanted.containing_type)
                extension: Any = pool.FindExtensionByNumber(message, wanted.extension_number)
                return _files(extension.file)  # protobuf's type stubs lack `file`.
            case "all_extension_numbers_of_type":
                message = pool.FindMessageTypeByName(request.all_extension_numbers_of_type)
                numbers = wire.ExtensionNumberResponse(
                    base_type_name=message.full_name,
                    extension_number=sorted(x.number for x in pool.FindAllExtensions(message)),
                )
                return wire.ServerReflectionResponse(all_extension_numbers_response=numbers)
        return _error(StatusCode.INVALID_ARGUMENT, "invalid argument")


def _files(first: Any) -> wire.ServerReflectionResponse:
    """Return a response with a file's descriptor, followed by those of all that it imports."""
    serialized: dict[str, bytes] = {}
    pending = [first]
    while pending:
        file = pending.pop()
        if file.name not in serialized:
            serialized[file.name] = file.serialized_pb
            pending += reversed(file.dependencies)
    files = wire.FileDescriptorResponse(file_descriptor_proto=serialized.values())
    return wire.ServerReflectionResponse(file_descriptor_response=files)


def _error(code: StatusCode, message: str) -> wire.ServerReflectionResponse:
    error = wire.ErrorResponse(error_code=code.value, error_message=message)
    return wire.ServerReflectionResponse(error_response=error)
