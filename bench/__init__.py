"""Benchmarks for the published results. `bin/bench [NAME…]` runs each in its own process."""

from holdfast import import_hook

import_hook.uninstall()  # Measure the code as Holdfast's own programs run it.
