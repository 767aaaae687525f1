"""Find the cluster, the application and the files that a command means, and read them."""
