"""Sends a command to a file server, and prints its output. See `CephUser.ask_file_server`.

It makes the same call as `ceph tell`, in a fraction of the CPU time. It is a program because that
call has no time limit, and it imports nothing of Holdfast so that it starts quickly.
"""

import os
import sys
from ctypes import CDLL, byref, c_char_p, c_size_t, c_void_p, string_at


def main(user: bytes, config: bytes, server: bytes, command: bytes) -> int:
    """Send a command in JSON as a user, and return 0 or an errno."""
    library, handle = CDLL("libcephfs.so.2"), c_void_p()
    buffers = [(c_void_p(), c_size_t()) for _ in ("output", "message")]
    result: int = (
        library.ceph_create(byref(handle), user)
        or library.ceph_conf_read_file(handle, config)
        or library.ceph_init(handle)
        or library.ceph_mds_command(
            *(handle, server, byref(c_char_p(command)), c_size_t(1), b"", c_size_t(0)),
            *(byref(part) for buffer in buffers for part in buffer),
        )
    )
    output, message = (string_at(start, size.value) for start, size in buffers)
    sys.stdout.buffer.write(output)
    sys.stdout.flush()
    if result:
        reason = message.decode(errors="replace") or os.strerror(abs(result))
        sys.stderr.write(f"the pool's file server: {reason}\n")
    return abs(result)


if __name__ == "__main__":
    os._exit(main(*map(os.fsencode, sys.argv[1:])))  # The library's threads are still running.
