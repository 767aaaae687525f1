"""The entry point of an API worker. Only a control process starts it (see `pool`).

The arguments are the log level and three inherited descriptors: the link, the socket channel, and
the shared memory with the control process's revision.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import sys
from pathlib import Path

import structlog
import uvloop

import holdfast.system.process.logs as logs  # before whatever imports structlog
from holdfast.control.store.engine import StoreError

OOM_SCORE_STEP = 100
"""Added to the inherited oom_score_adj, so that the kernel kills a worker before its parent."""
OOM_SCORE_MAX = 1000

log = structlog.get_logger()


def main(log_level: str, *descriptors: str) -> None:
    """Run a worker, and exit the process."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C stops the parent, which stops the workers
    logs.configure("api-worker", log_level)
    with contextlib.suppress(OSError):
        score = Path("/proc/self/oom_score_adj")
        score.write_text(str(min(int(score.read_text()) + OOM_SCORE_STEP, OOM_SCORE_MAX)))
    uvloop.run(_serve(*map(int, descriptors)))


async def _serve(link: int, channel: int, revision: int) -> None:
    from holdfast.control.workers.main import run

    code = 1
    try:
        await run(socket.socket(fileno=link), socket.socket(fileno=channel), revision)
        code = 0
    except StoreError as error:
        log.info("API worker not started", why=str(error))
    except Exception:
        log.exception("API worker failed")
    os._exit(code)  # a worker has nothing to save, and its cache takes seconds to free


if __name__ == "__main__":
    main(*sys.argv[1:])
