"""The Prometheus metrics of the programs that run on a node.

`exposition` writes the text format, `process` measures the calling process, and `unix_socket` takes
a program's metrics to the node agent. These programs do not use prometheus_client, which would add
megabytes to each of them whether or not anything scrapes the node. Control nodes share `histogram`.
"""
