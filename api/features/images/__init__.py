"""The images that the cluster keeps: their kind, their names and OCI's formats."""
