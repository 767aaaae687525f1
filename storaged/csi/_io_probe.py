"""Makes one uncached call on a device or a mount, for `fsck` and `staging`.

It is a program because the call can block without limit, and it imports nothing of Holdfast so that
it starts quickly. `dd` and `stat` can make these calls only in GNU's coreutils, and their exit
codes do not identify an I/O error.
"""

import errno
import os
import sys

ARGV = (sys.executable, "-I", "-S", __file__)
"""The command line, to which the caller adds "device" or "mount", and the path."""

_BLOCK_BYTES = 4096
_AT_FDCWD = -100
_AT_STATX_FORCE_SYNC = 0x2000
_STATX_BASIC_STATS = 0x7FF
_STATX_BYTES = 256
_IO_ERRORS = (
    # The block layer's errors, and a device that is gone.
    *(errno.EIO, errno.EREMOTEIO, errno.ENOLINK, errno.ENODATA, errno.EBADE, errno.EILSEQ),
    *(errno.ETIMEDOUT, errno.ENXIO, errno.ENODEV),
    # A FUSE server that has exited, and a client that Ceph has blocklisted.
    *(errno.ENOTCONN, errno.ECONNABORTED, errno.ESHUTDOWN, errno.ESTALE),
    # A damaged file system.
    *(errno.EUCLEAN, errno.EBADMSG),
)


def _read_first_block(device: str) -> None:
    import mmap

    # O_DIRECT needs an aligned buffer, and a mapping starts at a page boundary.
    os.readv(os.open(device, os.O_RDONLY | os.O_DIRECT), [mmap.mmap(-1, _BLOCK_BYTES)])


def _statx(path: str) -> None:
    import ctypes

    libc, result = ctypes.CDLL(None, use_errno=True), ctypes.create_string_buffer(_STATX_BYTES)
    if libc.statx(_AT_FDCWD, os.fsencode(path), _AT_STATX_FORCE_SYNC, _STATX_BASIC_STATS, result):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))


def _main(kind: str, path: str) -> int:
    """Return EX_IOERR for an I/O error. An errno could be mistaken for Python's own exit codes."""
    try:
        {"device": _read_first_block, "mount": _statx}[kind](path)
    except OSError as error:
        sys.stderr.write(f"cannot read {path}: {error.strerror}\n")
        # The kernel's CephFS client returns EACCES, even to root, once its session is rejected.
        is_evicted = kind == "mount" and error.errno == errno.EACCES
        return os.EX_IOERR if is_evicted or error.errno in _IO_ERRORS else os.EX_OSERR
    return os.EX_OK


if __name__ == "__main__":
    sys.exit(_main(*sys.argv[1:]))
