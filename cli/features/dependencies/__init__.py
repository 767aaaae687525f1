"""The command that shows the dependencies of workloads."""
