"""Starts a child process for a library that calls outside services with credentials.

The library then costs the control process no memory, and a call that hangs can be ended. Pass the
credentials through the standard input.
"""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

_INHERITED = ("PYTHONPATH", "LD_LIBRARY_PATH", "SSL_CERT_DIR")
_PROXIES = ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
_SYSTEM_CAS = "/etc/ssl/certs/ca-certificates.crt"


async def start_module(module: str, *, uses_proxy: bool) -> asyncio.subprocess.Process:
    """Run a module with pipes for its input and output. The caller must end it. Raises OSError."""
    python = Path(sys.executable)
    return await asyncio.create_subprocess_exec(
        python.parent.resolve() / python.name,
        "-Pm",
        module,
        cwd="/",
        env=_environment(uses_proxy),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,  # A library's warning may quote the credentials.
        start_new_session=True,
    )


def _environment(uses_proxy: bool) -> dict[str, str]:
    names = (*_INHERITED, *_PROXIES) if uses_proxy else _INHERITED
    environment = {name: value for name, value in os.environ.items() if name.upper() in names}
    if Path(bundle := os.environ.get("SSL_CERT_FILE", _SYSTEM_CAS)).is_file():
        environment.update(SSL_CERT_FILE=bundle, REQUESTS_CA_BUNDLE=bundle)
    return {**environment, "NETRC": os.devnull}
