"""Test machines: Debian systems with systemd, sshd and their own disk, which boot in seconds.

    python -m tests.machines up --dir DIR --control 3 --nodes 2     # see also --help
    ansible-playbook -i DIR/inventory.yaml …
    ssh -F DIR/ssh_config control-1

A *set* of machines lives in one directory, with its inventory, SSH key, disks and console logs. The
machines are privileged systemd-nspawn containers. Like a fresh cloud image they have no containerd,
and they have no internet access. The user `admin` has the sudo password `lab`.

**Network.** Each set has its own network namespace with a bridge `lan`, to which every machine is
connected. The host's network is neither changed nor reachable. Names (`hfm-ID`) and addresses
(10.X.Y.0/24) are derived from DIR, so sets can run side by side. SSH connects through a
ProxyCommand in `ssh_config`, which the inventory refers to. Start programs that need direct access,
such as API clients or `bin/chaos`, with `python -m tests.machines enter --dir DIR COMMAND…`. That
runs them in the bridge's namespace, at its first address. With `up --networks 2`, every second
machine is on another bridge and subnet, and that namespace routes between the two.

**Power.** `power-off` disconnects the network, discards unsynced writes and kills every process.
`power-on` boots from the disk as it was left.

`sets` is the entry point. `images`, `disks`, `loop_devices`, `lans` and `boots` each provide one
part of a machine, and `inventories` writes the Ansible and SSH configuration. `packages` builds
Holdfast's Debian package and installs it on machines. `data_disks` gives a machine a disk that can
be missing at boot.

**The emulated machine** (`emulated`) is a Debian 13 virtual machine with its own kernel, which can
join a set. It is for tests that depend on the kernel: cgroup v2 and AppArmor.

**Light machines** (`light`) are only network namespaces in which host processes run. They start
instantly, and suit tests that need no operating system of their own.

All kinds are connected by `bridges`. Each test keeps its machines in a locked directory (`claims`),
so a later run can clean up after a killed one without touching anything that is in use.
"""
