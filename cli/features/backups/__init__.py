"""The client side of `holdfast backup`: download a backup, inspect it and record its time.

Restoring is done by a separate control plane program, which `holdfast backup restore` runs.
"""
