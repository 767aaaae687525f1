"""Logging for all programs: JSON lines on standard error, or coloured text on a terminal.

Each entry point calls `configure` once, before anything logs. Code must never log secrets. As a
second line of defence, a processor hides the values of keys that name a secret.

Logging never raises, because the log is often on the very disk whose failure it reports, and the
code after the call must still run. A line that cannot be written is dropped, and the next line that
is written reports how many were lost.
"""

from __future__ import annotations

import json
import logging
import os
import sys
import threading
from typing import Any

import orjson

# structlog imports rich and greenlet if they are installed, which would add 7 MB to every program.
# A None entry in `sys.modules` blocks the import while structlog loads.
_BLOCKED: dict[str, Any] = dict.fromkeys({"rich", "greenlet"} - sys.modules.keys())
sys.modules.update(_BLOCKED)
import structlog  # noqa: E402
from structlog.typing import EventDict, Processor, WrappedLogger  # noqa: E402

for _name in _BLOCKED:
    del sys.modules[_name]

STDERR = 2
_SECRET_KEYS = frozenset({"token", "secret", "password", "key_pem", "authorization"})


def configure(program: str, level: str = "info") -> None:
    """Configure structlog for this process.

    `program`, such as "control", is added to every line. `level` is debug, info, warning or error.
    Raises ValueError for any other level.
    """
    if level not in ("debug", "info", "warning", "error"):
        raise ValueError(f'log level "{level}" is not one of debug, info, warning, error')
    # If standard error was closed (2>&-), its descriptor number may now belong to another file.
    line_logger = LineLogger(STDERR if sys.stderr is not None else None)
    processors: list[Processor] = [
        structlog.contextvars.merge_contextvars,
        structlog.processors.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        _without_secrets,
        line_logger.report_lost,
    ]
    if sys.stderr is not None and sys.stderr.isatty():
        processors += [structlog.dev.ConsoleRenderer(), _encode]
    else:
        processors += [structlog.processors.format_exc_info, _render_json]
    structlog.configure(
        processors=processors,
        wrapper_class=structlog.make_filtering_bound_logger(getattr(logging, level.upper())),
        logger_factory=lambda *_: line_logger,
        cache_logger_on_first_use=True,
    )
    structlog.contextvars.bind_contextvars(program=program)


class LineLogger:
    """A structlog logger that writes to a file descriptor, or nowhere if that is None.

    Each line takes one system call, so lines from several threads or processes do not interleave.
    `lost` counts the lines dropped since the last successful write.
    """

    def __init__(self, descriptor: int | None) -> None:
        self.lost = 0
        self._descriptor = descriptor
        self._lock = threading.Lock()
        self._torn = False  # whether the last line was only partly written

    def msg(self, line: bytes) -> None:
        """Write a line, or count it as lost."""
        if self._descriptor is None:
            return
        with self._lock:
            text = (b"\n" if self._torn else b"") + line + b"\n"
            try:
                written = os.write(self._descriptor, text)
            except OSError:  # a full disk, a closed pipe or terminal
                written = 0
            is_complete = written == len(text)
            self.lost = 0 if is_complete else self.lost + 1
            self._torn = not is_complete if written else self._torn

    debug = info = warning = error = critical = exception = msg

    def report_lost(self, _logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
        """Add the number of lost lines to a log event. This is a structlog processor."""
        if self.lost:
            event["lines_lost"] = self.lost
        return event


def _render_json(_logger: WrappedLogger, _method: str, event: EventDict) -> bytes:
    try:
        return orjson.dumps(event, default=repr)
    except TypeError:  # an integer above 64 bits, invalid Unicode, or a key that is not a string
        return json.dumps(event, default=repr, skipkeys=True).encode()


def _encode(_logger: WrappedLogger, _method: str, event: Any) -> bytes:
    """Encode the text that the console renderer produced."""
    return str(event).encode(errors="backslashreplace")


def _without_secrets(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    for key in _SECRET_KEYS & event.keys():
        event[key] = "(hidden)"
    return event
