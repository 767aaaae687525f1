"""The StoragePool, which holds replicated volumes."""
