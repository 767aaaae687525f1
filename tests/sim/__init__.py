"""The deterministic simulation. `bin/sim` runs it."""

from holdfast.system.process import concurrency

# Simulate the code as Holdfast's own programs run it.
concurrency.correct_asyncio_timeout()
