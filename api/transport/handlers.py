"""The tables in which a gRPC server finds its handlers: services, and the methods of each.

A method's function takes the request, or an async iterator of the requests, and the call's
`ServerCall`. It returns the reply. To stream replies, it either is an async generator or writes
them to the call.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, Self

MethodFunction = Callable[[Any, Any], Any]
Decode = Callable[[bytes], Any]
Encode = Callable[[Any], bytes]


class MethodHandler(NamedTuple):
    """The implementation of one gRPC method."""

    function: MethodFunction
    request_streaming: bool
    response_streaming: bool
    decode: Decode | None = None
    """Parses a request. If it is None, the function receives bytes."""
    encode: Encode | None = None
    """Serializes a reply. If it is None, the function returns bytes."""

    @classmethod
    def unary_unary(
        cls, function: MethodFunction, decode: Decode | None = None, encode: Encode | None = None
    ) -> Self:
        """Return the handler of a method with one request and one reply."""
        return cls(function, False, False, decode, encode)

    @classmethod
    def unary_stream(
        cls, function: MethodFunction, decode: Decode | None = None, encode: Encode | None = None
    ) -> Self:
        """Return the handler of a server-streaming method."""
        return cls(function, False, True, decode, encode)

    @classmethod
    def stream_unary(
        cls, function: MethodFunction, decode: Decode | None = None, encode: Encode | None = None
    ) -> Self:
        """Return the handler of a client-streaming method."""
        return cls(function, True, False, decode, encode)

    @classmethod
    def stream_stream(
        cls, function: MethodFunction, decode: Decode | None = None, encode: Encode | None = None
    ) -> Self:
        """Return the handler of a bidirectional streaming method."""
        return cls(function, True, True, decode, encode)

    @property
    def is_streaming(self) -> bool:
        """Whether the method streams requests or replies."""
        return self.request_streaming or self.response_streaming


Interceptor = Callable[[str, MethodHandler], MethodFunction]
"""Takes a method's path and handler, and returns the function to call instead of the handler's."""


class ServiceHandler(NamedTuple):
    """Some or all methods of one gRPC service."""

    name: str
    """The full name, such as "holdfast.api.rpc.v1.Resources"."""
    methods: Mapping[str, MethodHandler]
    """The handlers by method name, such as "Get"."""

    def path(self, method: str) -> str:
        """Return the path by which clients call a method."""
        return f"/{self.name}/{method}"

    def intercepted(self, interceptor: Interceptor) -> ServiceHandler:
        """Return a copy in which `interceptor` has wrapped the function of every method."""
        methods = {
            name: handler._replace(function=interceptor(self.path(name), handler))
            for name, handler in self.methods.items()
        }
        return ServiceHandler(self.name, methods)
