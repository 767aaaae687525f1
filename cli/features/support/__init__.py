"""Support bundles: what a maintainer needs to understand a problem, without secrets."""
