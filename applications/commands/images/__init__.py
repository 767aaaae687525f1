"""Build, pack or pull the images of an application, and store them in the cluster."""
