#!/bin/sh
# debian.sh ROOT [MIRROR]: a stand-in for the image debian:12, in the directory ROOT.
set -eu
root=$1

# shellcheck disable=SC2086
debootstrap --variant=minbase --include=ca-certificates bookworm "$root" ${2:-}

printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"
printf '%s\n' force-unsafe-io 'path-exclude=/usr/share/locale/*' 'path-exclude=/usr/share/man/*/*' \
    >"$root/etc/dpkg/dpkg.cfg.d/slim"
printf '%s\n' 'Dir::Cache::pkgcache "";' 'Dir::Cache::srcpkgcache "";' \
    'DPkg::Post-Invoke { "rm -f /var/cache/apt/archives/*.deb"; };' >"$root/etc/apt/apt.conf.d/slim"
rm -rf "${root:?}"/var/cache/apt/archives/*.deb "${root:?}"/var/cache/apt/*.bin \
    "${root:?}"/var/lib/apt/lists/* "${root:?}"/usr/share/locale/* "${root:?}"/usr/share/doc/*
