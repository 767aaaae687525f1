"""The value of --api-workers, which `holdfast control` and `holdfast up` both take.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

AUTO = "auto"
WORKERS_MAX = 64


def parse(text: str) -> int | None:
    """Return the number of workers, or None for AUTO. Raises a ValueError that names the flag."""
    if text == AUTO:
        return None
    if text not in map(str, range(WORKERS_MAX + 1)):
        raise ValueError(
            f'--api-workers must be {AUTO} or a number from 0 to {WORKERS_MAX}, not "{text[:40]}"'
        )
    return int(text)
