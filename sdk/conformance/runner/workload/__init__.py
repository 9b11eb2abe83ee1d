"""A random application that all drivers run together, and its oracle."""
