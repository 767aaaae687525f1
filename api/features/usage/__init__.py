"""What node agents and control nodes share to keep a day of usage history."""
