//! The machine's time zone.

use std::env;
use std::path::Path;

use jiff::tz::{self, TimeZone};

pub fn local_zone() -> Result<TimeZone, String> {
    let variable = env::var_os("TZ");
    // A machine without any setting, such as a minimal container, is in UTC. A dangling link is a setting.
    if variable.is_none() && Path::new("/etc/localtime").symlink_metadata().is_err() {
        return Ok(TimeZone::UTC);
    }
    // The C library also finds zones in the `posix/` directory, which jiff skips.
    let posix = || {
        let name = variable.as_ref()?.to_str()?.trim_start_matches(':');
        tz::db().get(name.strip_prefix("posix/")?).ok()
    };
    let zone = TimeZone::try_system().ok().or_else(posix);
    let zone = zone.filter(|zone| !zone.is_unknown());
    zone.ok_or_else(|| match variable {
        Some(name) => format!(
            "unknown time zone {name:?} in $TZ: expected an IANA name such as \"Europe/Berlin\""
        ),
        None => {
            "cannot load the time zone in /etc/localtime: repair the file, or set $TZ".to_owned()
        }
    })
}
