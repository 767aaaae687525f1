"""The CSI driver of replicated volumes."""
