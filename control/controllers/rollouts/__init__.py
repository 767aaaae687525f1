"""What the Deployment, StatefulSet and DaemonSet controllers share about rolling out revisions."""
