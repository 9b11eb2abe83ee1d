#![doc = include_str!("../README.md")]

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use baton_client::{Client, Delete, Txn};
use baton_recipes::{Baton, BatonBuilder, Error, Fence, LockInfo, Name};
use tempfile::TempDir;

const START_TIMEOUT: Duration = Duration::from_secs(60);
const URL_BYTES_MAX: u64 = 4096;

/// A single-member cluster. Dropping it stops the server and removes its data.
#[derive(Debug)]
#[must_use = "the server stops when this is dropped"]
pub struct TestServer {
    process: Child,
    url: String,
    _directory: TempDir,
}

impl TestServer {
    /// Runs `batond --dev`, and blocks until it serves writes. The binary is `$BATON_BATOND`, or
    /// else `batond` on the `PATH`.
    ///
    /// # Errors
    /// If the binary is missing, exits, or does not start within a minute. The error includes the
    /// server log.
    pub fn start() -> io::Result<Self> {
        let binary = std::env::var_os("BATON_BATOND").filter(|path| !path.is_empty());
        Self::start_with(&mut Command::new(binary.unwrap_or_else(|| "batond".into())))
    }

    /// Like [`start`](Self::start), with your own binary and flags. Appends `--dev` to `command`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_with(command: &mut Command) -> io::Result<Self> {
        let directory = TempDir::with_prefix("baton-testing-")?;
        let log = directory.path().join("batond.log");
        let process = command
            .arg("--dev")
            // A killed server cannot remove its own data directory.
            .env("TMPDIR", directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(File::create(&log)?)
            .spawn();
        let binary = command.get_program();
        let process = process.map_err(|error| {
            let text = format!(
                "cannot run {binary:?}: {error}; run `cargo install --locked --path server` in a \
                 checkout of Baton, or take batond from a release (see Baton's docs/install.md) \
                 and set BATON_BATOND to its absolute path"
            );
            io::Error::new(error.kind(), text)
        })?;
        let mut server = Self {
            process,
            url: String::new(),
            _directory: directory,
        };
        server.url = read_url(&mut server.process).map_err(|error| {
            let log = fs::read_to_string(log).unwrap_or_default();
            let text = format!("{binary:?} did not start: {error}\n{log}");
            io::Error::new(error.kind(), text.trim_end())
        })?;
        Ok(server)
    }

    /// Returns the client URL, which suits `BATON_ENDPOINTS`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns a new client with the default options.
    pub fn client(&self) -> Client {
        // Not cached, because connections end with their runtime, and tests may share a server.
        Client::new([&self.url]).expect("the URL was validated at the start")
    }

    /// Returns a new [handle](Baton) with its own client, as a separate process
    /// would have.
    pub fn sessions(&self) -> Baton {
        Baton::builder(&self.client())
            .label(BatonBuilder::process_label())
            .build()
    }

    /// Force-releases a lock, permit or leadership, and returns whether it was still held. The
    /// holder gets the loss signal shortly afterwards, and keeps its session.
    ///
    /// If the future is dropped early, the outcome is unknown.
    ///
    /// # Errors
    /// [`Error::Client`] if a request fails.
    pub async fn revoke(&self, hold: &Fence) -> Result<bool, Error> {
        let client = self.client();
        match LockInfo::force_release(&client, &Name::from(&*hold.name), hold.token).await {
            // A permit's key is not under its name.
            Err(Error::NoSuchHold { .. } | Error::Invalid(_)) => {
                let delete = Txn::new().when(hold.compare()).then(Delete::key(&hold.key));
                Ok(client.txn(delete).await?.succeeded)
            }
            released => released.map(|()| true),
        }
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        // A graceful stop would wait for clients whose runtime this call is blocking.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Waits for the first line of output, which the server prints once it serves writes.
#[expect(clippy::disallowed_methods, reason = "a pipe has no read timeout")]
fn read_url(process: &mut Child) -> io::Result<String> {
    let output = process.stdout.take().expect("standard output is piped");
    let mut lines = BufReader::new(output.take(URL_BYTES_MAX)).lines();
    let (sender, receiver) = mpsc::channel();
    std::thread::Builder::new().spawn(move || sender.send(lines.next()))?;
    let line = receiver.recv_timeout(START_TIMEOUT).map_err(|_| {
        let text = format!("it printed no URL within {START_TIMEOUT:?}");
        io::Error::new(io::ErrorKind::TimedOut, text)
    })?;
    let url = line.ok_or_else(|| io::Error::other("it exited"))??;
    if !url.contains("://") || Client::new([&url]).is_err() {
        return Err(io::Error::other(format!("expected one URL, got {url:?}")));
    }
    Ok(url)
}
