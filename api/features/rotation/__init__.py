"""The rotation of the CA, the token signing key and the encryption key, as clients see it."""
