"""Write and watch files, and read the mounts and accounts of a file system."""
