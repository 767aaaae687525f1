#!/bin/sh
# apt_install.sh PACKAGE...: install packages on a test machine, from the repository /var/tmp/debs.
set -eu
debs=/var/tmp/debs
export DEBIAN_FRONTEND=noninteractive PATH=/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/tmp
echo "deb [trusted=yes] file:$debs ./" >$debs/sources.list
mkdir -p $debs/lists/partial

apt() {
    apt-get --quiet --yes -o Dir::Etc::SourceList=$debs/sources.list -o Dpkg::Use-Pty=false \
        -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists=$debs/lists "$@" </dev/null
}

apt update
apt install --allow-downgrades -o Dpkg::Options::=--force-unsafe-io "$@"
rm -r $debs
sync --file-system /usr
