"""The earlier name of `run_states.is_halted`, for `control.controllers.replacements`.

Pure module: no I/O, clock or randomness.
"""

from holdfast.api.objects import run_states

is_stopped = run_states.is_halted
