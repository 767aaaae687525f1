"""Installs, upgrades and reboots this machine. All code that changes the host as root is here."""
