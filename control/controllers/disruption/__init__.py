"""The disruption controller, which computes how many evictions each PodDisruptionBudget allows.

The registry, not this controller, decrements `disruptionsAllowed` when it accepts an eviction.

Pure package: no I/O, clock or randomness.
"""

from holdfast.control.controllers.disruption.controller import DisruptionController

__all__ = ["DisruptionController"]
