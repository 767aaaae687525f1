"""Read and change a deployed application through the API.

Each operation exists once, here, where `holdfast app`, `holdfast compose` and the dashboard call
it. Nothing here prints or asks.
"""
