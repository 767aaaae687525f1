"""The deterministic simulation. `bin/sim` runs it."""
