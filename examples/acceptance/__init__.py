"""Runs the examples through faults: the services in `__main__`, and the order pipeline in `orders`."""
