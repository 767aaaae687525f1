"""The rules of dependencies that the control node and the command line share."""
