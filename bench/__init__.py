"""Benchmarks for the published results. `bin/bench [NAME…]` runs each in its own process."""

from holdfast import _process
from holdfast._compat import import_hook
from holdfast.api import concurrency

# Measure the code as Holdfast's own programs run it.
import_hook.uninstall()
_process.configure_grpc()
concurrency.correct_asyncio_timeout()
