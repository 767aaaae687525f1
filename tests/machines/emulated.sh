#!/bin/sh
# emulated.sh ROOT SUITE [MIRROR]: the system of image.sh, plus what a virtual machine needs (a
# kernel, udev, AppArmor) and the packages of a node, which would take long to install under
# emulation. `images` runs it; every byte in here is part of the image's name.
set -eu
root=$1 here=$(dirname "$0")
sh "$here/image.sh" "$@"

chroot "$root" systemctl disable control-groups.service
chroot "$root" systemctl unmask systemd-udevd.service systemd-udev-trigger.service
chroot "$root" systemctl enable systemd-networkd.service
chroot "$root" systemctl mask systemd-networkd-wait-online.service systemd-firstboot.service \
    apt-daily.timer apt-daily-upgrade.timer

mkdir -p "$root/etc/initramfs-tools/conf.d"
printf 'MODULES=list\nRESUME=none\n' >"$root/etc/initramfs-tools/conf.d/small"
printf 'virtio_pci\nvirtio_blk\next4\n' >"$root/etc/initramfs-tools/modules"

# apt in the image uses this machine's name servers and proxies, and only during the build.
mount -t proc proc "$root/proc"
cat /etc/resolv.conf >"$root/etc/resolv.conf"
cp "$root/etc/hosts" "$root/etc/hosts.image" 2>/dev/null || : >"$root/etc/hosts.image"
cat /etc/hosts >"$root/etc/hosts"
eval "$(apt-config shell proxy Acquire::http::Proxy)"
# shellcheck disable=SC2046
DEBIAN_FRONTEND=noninteractive http_proxy=${proxy:-${http_proxy:-}} chroot "$root" \
    apt-get install --yes --no-remove --no-install-recommends -o Dpkg::Options::=--force-confold \
    -o Dpkg::Options::=--force-unsafe-io \
    linux-image-cloud-amd64 initramfs-tools udev apparmor curl haproxy python3-venv \
    nftables wireguard-tools wireguard-go ceph-common e2fsprogs xfsprogs \
    $(tr ' ' '\n' <"$here/../../bin/packages" | sed 's/.*://')
umount "$root/proc"
mv "$root/etc/hosts.image" "$root/etc/hosts"
: >"$root/etc/resolv.conf"
rm -f "$root"/var/cache/apt/archives/*.deb
