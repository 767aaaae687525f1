"""gRPC over HTTP/2 on asyncio, which all of a cluster's programs use to talk to each other.

grpc.aio needs four to eight times the CPU per message, mostly to hand work to its poller thread. At
thousands of small messages per second, that would be a control node's largest cost. Any other gRPC
client or server can be at the other end.

- `http2` is the protocol as a pure state machine.
- `messages` and `metadata` implement gRPC's framing and headers, and are also pure.
- `status` has the status codes, the errors and the end-of-stream marker.
- `handlers` has the tables of a server's methods, and `servicers` derives them from a descriptor.
- `link` connects an HTTP/2 connection to an asyncio transport.
- `stream` is the receiving half of a call.
- `server` and `servercall` are the server. `channel` and `clientcall` are the client.
- `dialer`, `routes`, `tunnels`, `race` and `tls_contexts` open connections, and `failures`
  describes their errors.

`spdy` (for exec and port forwarding) and `arp` (for floating addresses) are not part of gRPC.

`hatch_build.py` generates the stubs of each service for this package, as `*_pb2_grpc` modules.
Nothing here uses grpcio, or knows about Holdfast's services or objects.
"""
