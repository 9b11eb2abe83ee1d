//! A load that goes on for hours, and what becomes of the servers meanwhile.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use baton_client::Raw;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::load::{Load, Outcome};

/// A server that takes longer to say how large it is has no numbers in that row.
const PATIENCE: Duration = Duration::from_secs(1);
const MIB: f64 = (1 << 20) as f64;

/// Prints a row `every` so often, and returns what all of it gave.
///
/// # Errors
/// If nothing succeeds.
pub async fn run(
    load: &Load,
    connections: &[Raw],
    endpoints: &[String],
    every: Duration,
) -> Result<Outcome> {
    let mut running = load.start(connections).await?;
    let started = Instant::now();
    let mut next = every;
    while next <= load.time {
        tokio::time::sleep(next.saturating_sub(started.elapsed())).await;
        let (row, time) = (running.part().row(), started.elapsed().as_secs());
        let ask = |endpoint: &String| {
            let metrics = metrics(endpoint.clone());
            tokio::spawn(tokio::time::timeout(PATIENCE, metrics))
        };
        // All at the same time, so that it's over before the next row.
        let asked: Vec<_> = endpoints.iter().map(ask).collect();
        let (mut memory, mut disk) = (String::new(), String::new());
        for page in asked {
            let page = page.await?.ok().and_then(Result::ok).unwrap_or_default();
            memory.push_str(&mib(&page, "process_resident_memory_bytes"));
            disk.push_str(&mib(&page, "etcd_mvcc_db_total_size_in_bytes"));
        }
        println!("{time:>6} s  {row}  memory{memory} MiB  disk{disk} MiB");
        next += every;
    }
    running.end().await
}

/// What a server tells Prometheus.
async fn metrics(endpoint: String) -> Result<String> {
    let address = match endpoint.split_once("://") {
        Some(("http", address)) => address,
        Some(_) => bail!("only http is spoken here"),
        None => &endpoint,
    };
    let address = address.trim_end_matches('/');
    let mut server = TcpStream::connect(address).await?;
    // In HTTP/1.0, the answer comes in one piece and ends with the connection.
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
    server.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    server.read_to_string(&mut answer).await?;
    let (_, page) = answer.split_once("\r\n\r\n").context("no page")?;
    Ok(page.to_owned())
}

/// A number of bytes from the page, or `-` if it isn't there.
fn mib(page: &str, name: &str) -> String {
    let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    let bytes: Option<f64> = page.lines().find_map(value);
    bytes.map_or_else(|| " -".to_owned(), |bytes| format!(" {:.0}", bytes / MIB))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_of_the_page_is_found_among_its_comments() {
        let page = "# TYPE memory_bytes gauge\nmemory_bytes_max 1\nmemory_bytes 1.048576e+08\n";
        assert_eq!(mib(page, "memory_bytes"), " 100");
    }

    #[test]
    fn a_page_that_was_not_read_gives_a_dash() {
        assert_eq!(mib("", "memory_bytes"), " -");
    }
}
