"""The environment with which a program's clock follows an offset in a file."""

from __future__ import annotations

LIBRARY, OFFSET = "/usr/local/lib/libfaketime.so", "/etc/faketimerc"
ENVIRONMENT = (
    f"LD_PRELOAD={LIBRARY}",
    "FAKETIME_CACHE_DURATION=1",
    "FAKETIME_DONT_FAKE_MONOTONIC=1",
    "FAKETIME_FORCE_MONOTONIC_FIX=0",
    "NO_FAKE_STAT=1",
)
