"""Benchmarks for the published results. `bin/bench [NAME…]` runs each in its own process."""

import os

from holdfast.system.process import concurrency

# Measure the code as Holdfast's own programs run it.
concurrency.correct_asyncio_timeout()
# As in the etcd client: grpcio's fork handlers can crash a child, and its log lines are noise.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
