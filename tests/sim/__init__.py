"""The deterministic simulation. `bin/sim` runs it."""

from holdfast import _process
from holdfast.system.process import concurrency

# Simulate the code as Holdfast's own programs run it.
_process.configure_grpc()
concurrency.correct_asyncio_timeout()
