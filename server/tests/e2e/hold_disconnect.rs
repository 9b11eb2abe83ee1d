//! What happens to a hold when its client disconnects.
