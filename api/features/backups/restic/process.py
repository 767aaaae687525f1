"""Starts one restic process, with its credentials in its environment and in a private directory.

The process never outlives its caller: it is interrupted when the caller is cancelled, and by the
kernel when the caller's process dies.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import sys
import tempfile
import time
from collections import deque
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path

from holdfast.api.features.backups.restic import failures, layout
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess
from holdfast.system.network import proxy_variables
from holdfast.system.packages import installed_programs, outside_programs
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import shield

ERROR_LINES_MAX = 10_000
LINE_BYTES_MAX = 1 << 20
STOP_S = 10.0
"""How long an interrupted restic may take to remove its lock."""
CACHE_UNUSED_S_MAX = 30 * 86400
_CACHES = "cache"
_RUN_PREFIX = "run-"
_SSH_LOG = "ssh.log"
"""Where restic's ssh writes its errors, because restic may exit before it has passed them on."""
_INHERITED = ("PATH", "SSL_CERT_FILE", "SSL_CERT_DIR")
_SSH_OPTIONS = (
    f"-F /dev/null -i {layout.SSH_KEY} -o UserKnownHostsFile={layout.KNOWN_HOSTS}"
    " -o GlobalKnownHostsFile=/dev/null -o StrictHostKeyChecking=yes -o BatchMode=yes"
    " -o IdentitiesOnly=yes -o ConnectTimeout=20 -o ServerAliveInterval=15"
)


class ResticProcess:
    """A running restic. `errors` holds the latest lines of its standard error."""

    def __init__(self, child: asyncio.subprocess.Process, run_dir: Path) -> None:
        assert child.stdin is not None and child.stdout is not None
        self.pid, self.stdin, self.stdout = child.pid, child.stdin, child.stdout
        self.errors: deque[str] = deque(maxlen=ERROR_LINES_MAX)
        self._child, self._ssh_log = child, run_dir / _SSH_LOG
        self._reading_errors = asyncio.create_task(self._read_errors())

    async def wait(self) -> int:
        """Return the exit code. Call it after reading all of the standard output."""
        await shield(self._reading_errors)
        if (code := await self._child.wait()) and self._ssh_log.exists():
            self.errors.extendleft(reversed(self._ssh_log.read_text(errors="replace").splitlines()))
        return code

    async def stop(self) -> None:
        """End the process if it still runs, and wait for it."""
        try:
            self._interrupt()
            with contextlib.suppress(TimeoutError):
                async with concurrency.timeout(STOP_S):
                    while await self.stdout.read(LINE_BYTES_MAX):
                        pass
                    await self._child.wait()
        finally:
            with contextlib.suppress(ProcessLookupError):
                if self._child.returncode is None:
                    self._child.kill()
            self._reading_errors.cancel()
            self.stdin.close()  # Not earlier, because restic would save what it has read.

    def _interrupt(self) -> None:
        if self._child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                self._child.send_signal(signal.SIGINT)

    async def _read_errors(self) -> None:
        assert self._child.stderr is not None
        async for data in read_lines(self._child.stderr):
            line = data.decode(errors="replace").replace("\x1b[2K", "")
            self.errors.append(line)
            if failures.is_hopeless_retry(line):
                self._interrupt()


async def read_lines(stream: asyncio.StreamReader) -> AsyncIterator[bytes]:
    """Yield a stream's lines, without those longer than `LINE_BYTES_MAX`."""
    while not stream.at_eof():
        with contextlib.suppress(ValueError):
            if line := (await stream.readline()).strip():
                yield line


@contextlib.asynccontextmanager
async def start(
    access: RepositoryAccess, work_dir: Path, arguments: Sequence[str], launcher: Sequence[str] = ()
) -> AsyncIterator[ResticProcess]:
    """Run restic in a new directory below `work_dir`. Raises ResticError.

    `launcher` is a command that prepares that directory, and then executes its further arguments.
    """
    restic = await _require(outside_programs.RESTIC)
    if layout.sftp_server(access.url):
        await _require(outside_programs.SSH)
    await asyncio.to_thread(remove_old_caches, work_dir, time.time())
    with contextlib.ExitStack() as cleanup:
        try:
            run_dir = cleanup.enter_context(private_directory(work_dir))
            child = await asyncio.create_subprocess_exec(
                *launcher,
                *(("setpriv", "--pdeathsig", "INT") if sys.platform == "linux" else ()),
                *("nice", restic),
                *write_credentials(access, run_dir),
                *arguments,
                cwd=run_dir,
                env=_environment(access, run_dir),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.PIPE,
                limit=LINE_BYTES_MAX,
                start_new_session=True,
            )
        except OSError as error:
            message = f"cannot start restic in {work_dir}: {error.strerror or error}"
            raise ResticError(ResticCause.OTHER, message) from None
        process = ResticProcess(child, run_dir)
        try:
            yield process
        finally:
            await process.stop()


async def _require(program: outside_programs.OutsideProgram) -> str:
    """Return the path of a program. Raises ResticError if it is missing or too old."""
    installed = await asyncio.to_thread(installed_programs.find, program)
    if installed.error:
        raise ResticError(ResticCause.NOT_INSTALLED, installed.error)
    return installed.path


def remove_old_caches(work_dir: Path, now: float) -> None:
    """Remove the caches of unused repositories. restic touches a cache whenever it opens it.

    restic's own cleanup runs only in a prune, which a cluster that only reads backups never does.
    """
    for cache in (work_dir / _CACHES).glob("*"):
        with contextlib.suppress(OSError):
            if cache.is_dir() and now - cache.stat().st_mtime > CACHE_UNUSED_S_MAX:
                shutil.rmtree(cache)


def remove_leftovers(work_dir: Path) -> None:
    """Remove the credentials that a killed program left. No restic may be using `work_dir`."""
    for run_dir in work_dir.glob(f"{_RUN_PREFIX}*"):
        shutil.rmtree(run_dir, ignore_errors=True)


@contextlib.contextmanager
def private_directory(work_dir: Path) -> Iterator[Path]:
    """Provide a new directory below `work_dir`, and remove it afterwards. Raises OSError."""
    work_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    run_dir = Path(tempfile.mkdtemp(prefix=_RUN_PREFIX, dir=work_dir.absolute()))
    try:
        yield run_dir
    finally:
        shutil.rmtree(run_dir, ignore_errors=True)


def ssh_command(server: layout.SftpServer, *further: str) -> str:
    """Return the command that starts an SFTP session, in the directory with the credentials."""
    options = " ".join((_SSH_OPTIONS, *further))
    return f"ssh {options} -p {server.port} -l {server.user} -s {server.host} sftp"


def inherited_environment(*further: str) -> dict[str, str]:
    """Return the variables that a child process needs to reach a repository, and `further` ones."""
    inherited = {name: os.environ[name] for name in (*_INHERITED, *further) if name in os.environ}
    # A node's restic reaches the relay on loopback, for which Go never uses a proxy.
    return inherited | proxy_variables.for_child(os.environ)


def write_credentials(access: RepositoryAccess, run_dir: Path) -> list[str]:
    """Write the credentials that must be files, and return the options that name them."""
    for key in (layout.SSH_KEY, layout.KNOWN_HOSTS, layout.CA_CERTIFICATE):
        if value := access.credentials.get(key):
            (run_dir / key).touch(mode=0o600)
            # ssh rejects a key with carriage returns, or without a final newline.
            (run_dir / key).write_text(layout.text_of(value).replace("\r\n", "\n") + "\n")
    if server := layout.sftp_server(access.url):
        return ["--option", f"sftp.command={ssh_command(server, '-E', _SSH_LOG)}"]
    has_ca = access.credentials.get(layout.CA_CERTIFICATE)
    return ["--cacert", layout.CA_CERTIFICATE] if has_ca else []


def _environment(access: RepositoryAccess, run_dir: Path) -> dict[str, str]:
    environment = inherited_environment()
    for name in layout.S3_VARIABLES:
        if value := access.credentials.get(name):
            environment[name] = layout.text_of(value)
    return environment | {
        "HOME": str(run_dir),
        "TMPDIR": str(run_dir),
        "RESTIC_CACHE_DIR": str(run_dir.parent / _CACHES),
        "RESTIC_REPOSITORY": access.credentials.get(layout.REST_URL, b"").decode() or access.url,
        "RESTIC_PASSWORD": access.password,
        "RESTIC_PROGRESS_FPS": "1",
    }
