"""Connects this node to volumes, through the kernel or through FUSE."""
