"""What an Ingress means to the built-in gateway: its class, its annotations and its claims.

Admission and the Ingress controller share this code, so a warning on apply matches what is served.
Code that reads Services or Secrets belongs to the controller.
"""
