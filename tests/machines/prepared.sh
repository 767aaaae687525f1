#!/bin/sh
# prepared.sh ROOT SUITE MIRROR IMAGE REPOSITORY: a copy of IMAGE with all packages of REPOSITORY.
# `images` runs it; every byte in here is part of the image's name.
set -eu
root=$1 image=$4 repository=$5
cp --archive "$image" "$root"
cp --recursive "$repository" "$root/var/tmp/debs"

# The packages must not start their services on the host.
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"
mount -t proc proc "$root/proc"
# shellcheck disable=SC2046
chroot "$root" sh -c "$(cat "$(dirname "$0")/apt_install.sh")" sh \
    $(sed -n 's/^Package: //p' "$repository/Packages")
umount "$root/proc"
rm "$root/usr/sbin/policy-rc.d"
: >"$root/etc/machine-id"
touch "$root"
