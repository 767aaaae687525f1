"""Benchmarks for the published results. `bin/bench [NAME…]` runs each in its own process."""

from holdfast import _process
from holdfast.system.process import concurrency

# Measure the code as Holdfast's own programs run it.
_process.configure_grpc()
concurrency.correct_asyncio_timeout()
