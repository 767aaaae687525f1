"""Ceph's configuration, and the names that Holdfast gives to things in Ceph.

The caches are small and fixed, which slows the metadata of very large disks. librbd's cache is off,
although it doubles the FUSE client's random writes. Its policy `writeback` is no way out: it slows
random reads, and would answer the read that probes for a broken mount.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import pools

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment

BLOCK_POOL, FILES_POOL, METADATA_POOL = "block", "files", "metadata"
FILE_SYSTEM = "shared"
IMAGE = "data"
"""The name of a block volume's image. Each has a RADOS namespace of its own, named by its ID."""
ADMIN = "admin"
HERE = "/proc/self/cwd"
"""How a server names its directory. Its user may not pass through the node's directory."""
SILENCE_S = 8
"""How long a disk's server may miss heartbeats before the others continue without it."""
_MIB = 1 << 20

Settings = Mapping[str, object]

_COMMON: Settings = {
    # WireGuard carries only the pods' traffic, so Ceph encrypts its own.
    "ms_bind_msgr1": "false",
    **{f"ms_{role}_mode": "secure" for role in ("cluster", "service", "client")},
    **{f"ms_mon_{role}_mode": "secure" for role in ("cluster", "service", "client")},
    # Leave a dead monitor within seconds, and do not back off for long after an outage.
    "mon_client_ping_interval": 1,
    "mon_client_ping_timeout": 4,
    "mon_client_hunt_interval": 2,
    "mon_client_hunt_interval_max_multiple": 2,
    "ms_max_backoff": 2,
    "log_file": '""',
    "crash_dir": '""',
    "log_max_recent": 100,
}
CLIENT: Settings = {
    "admin_socket": '""',
    # With the cache, a client that has just been shut out reports lost writes as flushed (I5).
    "rbd_cache": "false",
    "rbd_default_clone_format": 2,
    # With exclusive-lock, taking a snapshot could shut out a node that has only paused (I11).
    "rbd_default_features": "layering,deep-flatten",
    "client_acl_type": "posix_acl",
    "client_oc_size": 32 * _MIB,
    "client_oc_max_dirty": 16 * _MIB,
    "client_die_on_failed_dentry_invalidate": "false",
}
SERVER: Settings = {
    **{f"{kind}_data": f"{HERE}/data" for kind in ("mon", "mgr", "mds", "osd")},
    "run_dir": f"{HERE}/run",
    "admin_socket": f"{HERE}/run/admin.sock",
    "keyring": f"{HERE}/keyring",
    "mon_cluster_log_to_file": "false",
    "ms_bind_port_min": pools.DAEMON_PORTS[0],
    "ms_bind_port_max": pools.DAEMON_PORTS[1],
    "auth_allow_insecure_global_id_reclaim": "false",
    # The keys of volumes have the cipher aes. By default, a new leader refuses them for a while.
    "mon_auth_allow_insecure_key": "true",
    # A process that was cut off for longer than this cannot log in again until it restarts.
    "auth_mon_ticket_ttl": 400 * 86400,
    "osd_pool_default_size": pools.COPIES,
    "osd_pool_default_min_size": pools.COPIES - 1,
    "osd_pool_default_pg_autoscale_mode": "off",
    "osd_scrub_auto_repair": "true",
    # A machine can be suspended for any time, and must still be shut out when it resumes.
    "mon_osd_blocklist_default_expire": 10 * 365 * 86400,
    # With Ceph's defaults, a dead machine stalls all volumes for up to a minute.
    "osd_heartbeat_interval": 1,
    "osd_heartbeat_grace": SILENCE_S,
    "osd_mon_report_interval": 1,
    "mon_osd_adjust_heartbeat_grace": "false",
    "mon_lease": 3,
    "mon_election_timeout": 2,
    "mon_tick_interval": 2,
    "mon_mgr_beacon_grace": 12,
    "mgr_stats_period": 2,
    "paxos_propose_interval": 0.2,
    "osd_fast_shutdown_notify_mon": "true",
    "mon_clock_drift_allowed": 0.5,
    # Rebuilding yields to applications.
    "mon_osd_down_out_interval": pools.REBUILD_AFTER_S,
    "osd_op_queue": "wpq",
    "osd_max_backfills": 1,
    "osd_recovery_max_active": 2,
    "osd_recovery_sleep_hdd": 0.02,
    # The defaults assume a dedicated machine, and add up to over 10 GB of memory.
    "bluestore_cache_autotune": "false",
    "bluestore_cache_size": 128 * _MIB,
    "bluestore_rocksdb_options_annex": (
        f"write_buffer_size={16 * _MIB},max_write_buffer_number=4,"
        f"min_write_buffer_number_to_merge=1,max_total_wal_size={64 * _MIB}"
    ),
    "osd_max_pg_log_entries": 1000,
    "mon_memory_autotune": "false",
    "mon_osd_cache_size": 50,
    "rocksdb_cache_size": 32 * _MIB,
    "mds_cache_memory_limit": 128 * _MIB,
    "mgr_initial_modules": '""',
    "mgr_disabled_modules": (
        "alerts,cephadm,dashboard,diskprediction_local,influx,insights,iostat,k8sevents,localpool,"
        "mirroring,nfs,osd_perf_query,osd_support,prometheus,restful,rgw,rook,selftest,"
        "snap_schedule,stats,telegraf,test_orchestrator,zabbix"
    ),
    # A monitor shares its disk with the node, whose own checks report a lack of space.
    "mon_data_avail_warn": 3,
    "mon_data_avail_crit": 1,
}


def monitor_address(address: str) -> str:
    """Return a monitor's address as Ceph spells it."""
    return f"[v2:{host(address)}:{pools.MONITOR_PORT}]"


def host(address: str) -> str:
    """Return an IP address in the form that can precede a port."""
    return f"[{address}]" if ":" in address else address


def render(assignment: StorageAssignment, settings: Settings) -> bytes:
    """Return a ceph.conf for the pool."""
    addresses = [monitor.address for monitor in assignment.monitors]
    is_ipv6 = any(":" in address for address in addresses)
    pool = {
        "fsid": assignment.cluster_id,
        "mon_host": ",".join(map(monitor_address, addresses)),
        "ms_bind_ipv4": str(not is_ipv6).lower(),
        "ms_bind_ipv6": str(is_ipv6).lower(),
    }
    return section("global", {**pool, **_COMMON, **settings})


def keyring(entity: str, key: str, **capabilities: str) -> bytes:
    """Return a keyring's entry, such as that of "client.admin"."""
    quoted = {f"caps {service}": f'"{text}"' for service, text in capabilities.items()}
    return section(entity, {"key": key, **quoted})


def section(name: str, settings: Settings) -> bytes:
    """Return a section of a configuration file."""
    lines = (f"{key} = {value}\n" for key, value in settings.items())
    return f"[{name}]\n{''.join(lines)}".encode()
