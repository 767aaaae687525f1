"""`holdfast deploy`, which releases an application, and `holdfast app` for all that comes later."""
