"""What the command line and the control nodes share for `holdfast join` and `holdfast leave`."""
