"""Settings for the whole process, which only Holdfast's own programs and tests may change."""

from __future__ import annotations

import os
import sys


def _is_own_program() -> bool:
    """Return whether this process is the `holdfast` script, or `python -m holdfast.MODULE`."""
    if sys.argv[:1] == ["-m"]:  # Python is still looking for the module.
        return sys.orig_argv[-len(sys.argv)].startswith("holdfast.")
    return bool(sys.argv) and sys.argv[0].rpartition("/")[2] == "holdfast"


IS_OWN_PROGRAM = _is_own_program()


def configure_grpc() -> None:
    """Set the variables that gRPC's C core reads when it is first imported.

    Our programs fork only to exec, and gRPC's fork handlers can crash the child of a busy process.
    gRPC's errors reach our own log as well, so its own log lines would only repeat them.
    """
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
