"""When a request counts as stalled, on which the gateway and the readers of its counts agree.

Pure module: no I/O, clock or randomness.
"""

STALLED_MS = 5000
"""A request has stalled when its pod has sent no response headers for this long."""
