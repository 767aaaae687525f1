"""The kubelet's device plugin API, through which vendors offer GPUs and other devices.

`manager` talks to the plugins. `allocations` tracks devices and their users, and adds
allocated devices to a container's spec.
"""
