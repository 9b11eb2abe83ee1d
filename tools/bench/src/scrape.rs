//! Reads the memory and database size of running members from their Prometheus endpoints.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(1);
pub const MIB: f64 = (1 << 20) as f64;

/// Formats the memory and disk usage of each endpoint, with `-` for one that does not respond in time.
pub async fn footprint(endpoints: &[String]) -> Result<String> {
    // Concurrently, so that the scrape is over before the next progress row is due.
    let scrape =
        |endpoint: &String| tokio::spawn(tokio::time::timeout(TIMEOUT, metrics(endpoint.clone())));
    let scrapes: Vec<_> = endpoints.iter().map(scrape).collect();
    let (mut memory, mut disk) = (String::new(), String::new());
    for page in scrapes {
        let page = page.await?.ok().and_then(Result::ok).unwrap_or_default();
        memory.push_str(&mib(&page, "process_resident_memory_bytes"));
        disk.push_str(&mib(&page, "etcd_mvcc_db_total_size_in_bytes"));
    }
    Ok(format!("memory{memory} MiB  disk{disk} MiB"))
}

/// Fetches `/metrics`.
pub async fn metrics(endpoint: String) -> Result<String> {
    let address = match endpoint.split_once("://") {
        Some(("http", address)) => address,
        Some(_) => bail!("only http:// endpoints are supported"),
        None => &endpoint,
    };
    let address = address.trim_end_matches('/');
    let mut server = TcpStream::connect(address).await?;
    // An HTTP/1.0 response is not chunked and ends with the connection.
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
    server.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    server.read_to_string(&mut response).await?;
    let (_, page) = response
        .split_once("\r\n\r\n")
        .context("the metrics response has no body")?;
    Ok(page.to_owned())
}

/// Returns the value of the metric `name`, which has no labels.
pub fn value(page: &str, name: &str) -> Option<f64> {
    let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    page.lines().find_map(value)
}

/// Returns the sum of all series of the labelled metric `name`, or `None` if it has none.
pub fn sum(page: &str, name: &str) -> Option<f64> {
    let value = |line: &str| {
        let (_, value) = line
            .strip_prefix(name)?
            .strip_prefix('{')?
            .rsplit_once(' ')?;
        value.parse::<f64>().ok()
    };
    page.lines()
        .filter_map(value)
        .reduce(|sum, value| sum + value)
}

/// Formats the gauge `name` in MiB, or `-` if it is missing.
fn mib(page: &str, name: &str) -> String {
    let bytes = value(page, name);
    bytes.map_or_else(|| " -".to_owned(), |bytes| format!(" {:.0}", bytes / MIB))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_found_among_comment_lines() {
        let page = "# TYPE memory_bytes gauge\nmemory_bytes_max 1\nmemory_bytes 1.048576e+08\n";
        assert_eq!(mib(page, "memory_bytes"), " 100");
    }

    #[test]
    fn a_failed_scrape_prints_a_dash() {
        assert_eq!(mib("", "memory_bytes"), " -");
    }
}
