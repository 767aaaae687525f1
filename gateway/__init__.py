"""`holdfast gateway`: serves Ingresses and Gateways by driving the distribution's HAProxy.

`haproxy` saves the routing table that the leader sends, and passes it over an admin socket to a Lua
router in HAProxy. No Python code forwards requests. `metrics` counts HAProxy's log lines and keeps
the access logs.
"""
