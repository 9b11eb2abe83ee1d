"""The application for `--faults recoveries`: work that uses the cluster, and outages that end badly."""
