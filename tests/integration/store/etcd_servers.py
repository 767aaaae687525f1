"""Moved to `tests.support.etcd_servers`."""

from tests.support.etcd_servers import *  # noqa: F403
