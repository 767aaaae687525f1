"""Serve logs, exec, attach and port forwarding. The agent dials out for these.

The control plane sends each request, called a ticket, over the node's heartbeat stream. `dial`
opens a new stream for it and connects that to `logs`, `exec` or `portforward`. `logformat` parses
CRI log files, and `termination_log` collects termination messages.
"""
