"""The static busybox from which tests build images. The machine's own may be a dynamic one."""

from __future__ import annotations

from pathlib import Path

from holdfast.runtime.images import install


def static_busybox() -> Path:
    """Return the program that the built-in images are made of."""
    return install.find_static_busybox((install.BUSYBOX, install.UNPACKED_BUSYBOX))
