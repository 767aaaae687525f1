"""`holdfast upgrade`, and what each machine does for it."""
