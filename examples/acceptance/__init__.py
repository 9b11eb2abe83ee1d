"""Runs two replicas of each example through a member restart, an outage and a rolling deployment."""
