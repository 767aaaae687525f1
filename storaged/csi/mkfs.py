"""The arguments that give a new volume a file system that every node can mount and repair.

The defaults of mkfs follow the kernel of its own distribution, but a volume must also fail over to
a node with an older one. The features here need Linux 5.10, and the tools of Ubuntu 22.04.

XFS is the default, because it grows while mounted without `CAP_SYS_RESOURCE`. Rook advises against
it beside OSDs (rook/rook#3132), because older kernels waited for I/O to reclaim inodes, which could
deadlock. Current kernels do not, by a reading of their source that no test confirms.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

_XFS_FEATURES = {
    "-m": {"crc": 1, "finobt": 1, "reflink": 1, "bigtime": 1, "inobtcount": 1}
    | {"rmapbt": 0, "metadir": 0},
    "-i": {"sparse": 1, "nrext64": 0, "exchange": 0},
    "-n": {"parent": 0},
}
_EXT4_FEATURES = (
    "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg,sparse_super,"
    "large_file,huge_file,dir_nlink,extra_isize,metadata_csum"
)
EXT4_FLAGS = ("-F", "-m0", "-b4096", "-Enodiscard,lazy_journal_init=1", "-O", _EXT4_FEATURES)


def xfs_flags(usage: str) -> tuple[str, ...]:
    """Return the flags for the mkfs.xfs with this usage text. It rejects features that it lacks."""
    flags = ["-f", "-K", "-s", "size=4096"]
    for flag, features in _XFS_FEATURES.items():
        if known := [f"{name}={on}" for name, on in features.items() if f"{name}=" in usage]:
            flags += (flag, ",".join(known))
    return tuple(flags)
