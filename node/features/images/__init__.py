"""Gets the images that the cluster keeps."""
