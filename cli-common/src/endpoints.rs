//! Rules for the list in `--endpoints` or `BATON_ENDPOINTS`.

/// Drops blank endpoints. If `is_encrypted`, adds `https://` to those without a scheme.
pub fn normalize(endpoints: &[String], is_encrypted: bool) -> Vec<String> {
    let endpoints = endpoints.iter().map(|endpoint| endpoint.trim());
    endpoints
        .filter(|endpoint| !endpoint.is_empty())
        .map(|endpoint| {
            if is_encrypted && !has_scheme(endpoint) {
                format!("https://{endpoint}")
            } else {
                endpoint.to_owned()
            }
        })
        .collect()
}

/// Returns whether an endpoint contains credentials. If so, print none of the endpoints, because a
/// comma splits a password into several.
pub fn have_login(endpoints: &[String]) -> bool {
    let has_login = |it: &String| it.contains('@') && !is_socket(it.trim());
    endpoints.iter().any(has_login)
}

fn has_scheme(endpoint: &str) -> bool {
    endpoint.contains("://") || is_socket(endpoint)
}

fn is_socket(endpoint: &str) -> bool {
    endpoint.starts_with("unix:") || endpoint.starts_with("unixs:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_whose_name_starts_with_unix_uses_tls() {
        assert_eq!(normalize(&["unix1:1".into()], true), ["https://unix1:1"]);
    }
}
