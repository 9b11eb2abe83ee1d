//! TEMP-ALIAS: delete this file.

/// TEMP-ALIAS
pub fn hex(lease: i64) -> String {
    baton_recipes_core::wait_queue::keys::LeaseHex(lease).to_string()
}
