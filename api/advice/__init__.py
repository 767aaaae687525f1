"""What `why`, `check` and the installer find wrong with machines, and the steps that end it."""
