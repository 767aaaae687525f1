"""The kind ClusterUpgrade, and the operations that clients perform on it."""
