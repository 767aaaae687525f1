#!/bin/sh
# installed.sh ROOT SUITE MIRROR IMAGE PACKAGE: a copy of a prepared IMAGE with Holdfast's PACKAGE.
# `images` runs it; every byte in here is part of the image's name.
set -eu
root=$1 image=$4 package=$5
mkdir -m 755 "$root"
# The package only adds files to /usr, so both images can share those that are there.
cp --archive --link "$image/usr" "$root"
find "$image" -mindepth 1 -maxdepth 1 ! -name usr -exec cp --archive --target-directory "$root" {} +
cp "$package" "$root/holdfast.deb"
PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot "$root" dpkg --force-unsafe-io --install /holdfast.deb
rm "$root/holdfast.deb"
