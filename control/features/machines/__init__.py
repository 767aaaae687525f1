"""The status of Machines, and their reboots."""
