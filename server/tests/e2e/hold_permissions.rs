//! Holds under narrow roles, and when their user loses permission.
