"""What the API server does about `holdfast.dev/depends-on`: validation and scheduling gates."""
