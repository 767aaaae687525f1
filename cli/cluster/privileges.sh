#!/bin/sh
# Print the privileges that pods need and this process lacks, on one line, or nothing if it has all.
#
# This is a shell script because bin/holdfast and bin/test ask before they install Python.
# Everything else calls it through privileges.py. It changes nothing.
set -eu
[ "$(uname -s)" = Linux ] || { echo Linux; exit; }
[ "$(id -u)" = 0 ] || { echo root; exit; }

missing=
lacks() { missing="${missing:+$missing, }$1"; }

effective=0x$(sed -n 's/^CapEff:[[:space:]]*//p' /proc/self/status)
[ $((effective >> 12 & 1)) = 1 ] || lacks CAP_NET_ADMIN
if [ $((effective >> 21 & 1)) = 0 ]; then
    lacks CAP_SYS_ADMIN
elif command -v unshare >/dev/null && ! unshare --net --mount --propagation unchanged true 2>/dev/null; then
    lacks "permission to create namespaces"
fi
# The first file is that of cgroup v2, and the second that of v1.
[ -w /sys/fs/cgroup/cgroup.procs ] || [ -w /sys/fs/cgroup/devices/cgroup.procs ] ||
    lacks "a writable /sys/fs/cgroup"
[ -w /proc/sys/net/ipv4/ip_forward ] || lacks "a writable /proc/sys/net"
printf '%s' "$missing"
