"""The API: its messages, kinds, codec and errors, its client and its transport.

The public Python API consists of `client`, `kubeconfig`, `codec`, `kinds`, `errors` and the
generated `_pb2` modules. Everything else here is internal. This package never imports a program
(`control`, `node`, `netproxy`, `cli`), and code that only the control plane needs belongs in
`control`. Code that knows nothing of the API belongs in `system`.
"""
