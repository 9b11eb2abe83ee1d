//! Authentication settings: token type, token TTL and bcrypt cost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::settings::Settings;
use super::value;
use crate::auth::{AuthOptions, Jwt, JwtOptions};

const TOKEN_TTL_DEFAULT: Duration = Duration::from_secs(300);
const PASSWORD_COST_DEFAULT: u32 = 10;
/// The range of costs that bcrypt supports.
const PASSWORD_COSTS: std::ops::RangeInclusive<u32> = 4..=31;

/// Resolves the authentication settings. As in etcd, an out-of-range bcrypt cost falls back to the default.
pub(super) fn resolve(
    settings: &Settings,
    warnings: &mut Vec<String>,
) -> Result<AuthOptions, String> {
    let mut password_cost = settings.within("bcrypt-cost")?;
    if !PASSWORD_COSTS.contains(&password_cost) {
        warnings.push(format!(
            "--bcrypt-cost={password_cost} is not between 4 and 31: using {PASSWORD_COST_DEFAULT}"
        ));
        password_cost = PASSWORD_COST_DEFAULT;
    }
    let jwt = tokens(settings.text("auth-token"), warnings);
    Ok(AuthOptions {
        jwt: jwt.map_err(|error| format!("--auth-token: {error}"))?,
        token_ttl: match settings.within("auth-token-ttl")? {
            0 => TOKEN_TTL_DEFAULT,
            // Cap at about 136 years, which is effectively forever and cannot overflow the clock.
            seconds => Duration::from_secs(seconds.min(u32::MAX.into())),
        },
        password_cost,
    })
}

/// Parses the token type and options in `--auth-token`, and loads any key files.
fn tokens(text: &str, warnings: &mut Vec<String>) -> Result<Option<Arc<Jwt>>, String> {
    let (kind, given) = text.split_once(',').unwrap_or((text, ""));
    let mut options = BTreeMap::new();
    for option in given.split(',').filter(|_| !given.is_empty()) {
        let (name, value) = option.split_once('=').unwrap_or_default();
        if name.is_empty() || value.contains('=') {
            return Err(format!("{option:?} is not of the form name=value"));
        }
        if options.insert(name, value).is_some() {
            return Err(format!("option {name} is given twice"));
        }
    }
    let mut take = |name| options.remove(name).filter(|value| !value.is_empty());
    let jwt = match kind {
        "simple" => None,
        "jwt" => Some(Jwt::new(&JwtOptions {
            sign_method: take("sign-method")
                .ok_or("jwt requires the sign-method option, such as sign-method=RS256")?,
            public_key: take("pub-key"),
            private_key: take("priv-key"),
            ttl: take("ttl").map_or(Ok(TOKEN_TTL_DEFAULT), ttl)?,
        })?),
        _ => {
            return Err(format!(
                "token type must be 'simple' or 'jwt', not {kind:?}"
            ));
        }
    };
    warnings.extend(
        options
            .keys()
            .map(|name| format!("--auth-token={kind} has no option {name}, so it is ignored")),
    );
    Ok(jwt.map(Arc::new))
}

fn ttl(text: &str) -> Result<Duration, String> {
    // JWT expiry has a resolution of one second.
    let ttl = value::parse_duration(text).filter(|ttl| ttl.as_secs() > 0);
    ttl.ok_or_else(|| format!("ttl={text} must be a duration of at least 1s, such as 5m"))
}
