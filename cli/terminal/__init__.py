"""Local terminal I/O for `exec`, `attach` and `logs`. The terminal is restored on every exit path.

The standard file descriptors stay blocking, because shells and pipelines share them. Input is read
only when the event loop reports it readable, and output is written on a thread. Keystrokes, resizes
and keepalive pings therefore continue even if a pager or a frozen window blocks the output.
"""

from __future__ import annotations

from holdfast.cli.terminal.input import frames, size
from holdfast.cli.terminal.output import LogWriter, ThreadedWriter, raw, relay_output

__all__ = ["LogWriter", "ThreadedWriter", "frames", "raw", "relay_output", "size"]
