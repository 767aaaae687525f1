"""The control node's side of `holdfast join` and `holdfast leave`."""
