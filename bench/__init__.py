"""Benchmarks for the published results. `bin/bench [NAME…]` runs each in its own process."""

import os

# As in the etcd client: grpcio's fork handlers can crash a child, and its log lines are noise.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
