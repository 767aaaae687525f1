#!/bin/sh
# stand_in.sh ROOT SUITE MIRROR IMAGE REPOSITORY: Debian unstable's IMAGE, made to resemble Ubuntu
# 26.04 with all packages of REPOSITORY. `images` runs it; every byte in here is part of its name.
set -eu
root=$1 image=$4 repository=$5
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
cp --archive "$image" "$root"
cp --recursive "$repository" "$root/var/tmp/debs"
mount -t proc proc "$root/proc"
# shellcheck disable=SC2046
chroot "$root" sh -c "$(cat "$(dirname "$0")/apt_install.sh")" sh \
    $(sed -n 's|^Filename: \.|/var/tmp/debs|p' "$repository/Packages")
# shellcheck disable=SC2046
chroot "$root" apt-mark hold coreutils sudo $(sed -n 's/^Package: //p' "$repository/Packages")

# Ubuntu keeps the original sudo as sudo.ws. Without it, nothing can fall back to it unnoticed.
ln -sf sudo-rs "$root/usr/bin/sudo"
for program in $(chroot "$root" dpkg-query --listfiles coreutils | grep -E '^/usr/s?bin/.'); do
    replacement=/usr/lib/cargo/bin/coreutils/${program##*/}
    ! chroot "$root" test -e "$replacement" || ln -sf "$replacement" "$root$program"
done

# The playbooks accept only supported releases, and Ubuntu's would download from Debian's archive.
cat >"$root/usr/lib/os-release" <<'RELEASE'
PRETTY_NAME="Debian unstable, standing in for Ubuntu 26.04"
ID=debian
VERSION_ID=13
VERSION_CODENAME=sid
RELEASE

umount "$root/proc"
: >"$root/etc/machine-id"
touch "$root"
