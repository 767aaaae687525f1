#!/bin/sh
# stand_ins.sh REPOSITORY OUT: write stand-ins for Docker's own packages, and for a kernel, to OUT.
# They have the programs of Debian's packages in REPOSITORY, and the relations of Docker's.
set -eu
repository=$1
cd "$2"

# pack NAME VERSION FIELD...
pack() {
    name=$1 version=$2
    shift 2
    mkdir -p "$name/DEBIAN"
    printf '%s\n' "Package: $name" "Version: $version" "Architecture: $(dpkg --print-architecture)" \
        'Maintainer: Tests <tests@holdfast.invalid>' 'Description: a stand-in' "$@" \
        >"$name/DEBIAN/control"
    dpkg-deb -Znone --build "$name" "$name.deb"
    rm -r "$name"
}

dpkg-deb --extract "$repository"/containerd_*.deb containerd.io
dpkg-deb --extract "$repository"/runc_*.deb containerd.io
printf 'disabled_plugins = ["cri"]\n\n#[debug]\n#  level = "info"\n' \
    >containerd.io/etc/containerd/config.toml
pack containerd.io 1.6.20-1 'Depends: libseccomp2' \
    'Provides: containerd, runc' 'Conflicts: containerd, runc' 'Replaces: containerd, runc'

dpkg-deb --extract "$repository"/docker.io_*.deb docker-ce
# With this line, which some machines have, a plain restart of containerd ends Docker's containers.
sed -i 's/^Requires=.*/& containerd.service/' docker-ce/lib/systemd/system/docker.service
pack docker-ce 5:20.10.24-1 'Depends: containerd.io, iptables, libdevmapper1.02.1, tini' \
    'Conflicts: docker (<< 1.5~), docker-engine, docker.io' 'Replaces: docker-engine'

# wireguard-tools recommends what Debian's kernels provide.
pack linux-image-stand-in 1 'Provides: wireguard-modules (= 1.0.0)'
