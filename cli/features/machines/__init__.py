"""Installs, upgrades and reboots this machine.

`init`, `join` and `leave` check first, write a marker, and then take steps that can be repeated.
The release that will run renders the units from the machine's settings. On an installed machine,
`drift` lists what differs from them, which is also the playbooks' check mode.

`switch` changes the release as a transaction. It writes an undo log, and a temporary unit with the
old release's code applies that if the executor dies or the power fails. While netproxy restarts,
systemd holds its DNS sockets.
"""
