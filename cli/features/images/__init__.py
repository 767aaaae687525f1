"""Builds images, pushes them to the cluster, and deploys them."""
