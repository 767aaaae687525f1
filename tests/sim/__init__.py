"""The deterministic simulation. `bin/sim` runs it."""

from holdfast import import_hook

import_hook.uninstall()  # Simulate the code as Holdfast's own programs run it.
