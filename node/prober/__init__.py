"""Run container probes and lifecycle hooks over HTTP, gRPC or TCP, or by exec.

`probes` and `hooks` evaluate the results as the kubelet does. `httpget` is their HTTP client.
`first_request` and `listeners` add what the kubelet lacks.
"""
