//! A child process of the generator. It runs a share of the clients on one thread, and prints reports as JSON lines.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::Result;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::sync::Semaphore;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::transport::Transport;
use super::{Plan, REPORT_INTERVAL, Report, session};

/// Number of clients that log in, open their session and acquire their lock at the same time.
const STARTING_MAX: u32 = 32;
const PRINTED_LOSSES_MAX: usize = 3;

pub struct Process {
    pub plan: Plan,
    pub tls: Option<TlsConnector>,
    pub report: RefCell<Report>,
    /// Each open stream holds a reference to the value of its endpoint.
    pub streams: BTreeMap<SocketAddr, Rc<()>>,
}

impl Process {
    pub fn new(plan: Plan) -> Result<Rc<Self>> {
        let streams = plan.endpoints.iter().map(|it| (*it, Rc::default()));
        Ok(Rc::new(Self {
            tls: plan.ca.as_deref().map(connector).transpose()?,
            report: RefCell::default(),
            streams: streams.collect(),
            plan,
        }))
    }
}

/// Runs the clients of a JSON-encoded plan until the parent stops reading.
pub async fn run(plan: &str) -> Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit)?;
    let process = Process::new(serde_json::from_str(plan)?)?;
    let tasks = LocalSet::new();
    let setup = tasks.spawn_local(timeout(
        process.plan.setup_limit,
        start_clients(process.clone()),
    ));
    let reporting = async {
        loop {
            sleep(REPORT_INTERVAL).await;
            let mut report = process.report.borrow_mut();
            report.is_set_up = setup.is_finished();
            let streams = process.streams.iter();
            report.streams = streams
                .map(|(at, open)| (*at, Rc::strong_count(open) - 1))
                .collect();
            writeln!(std::io::stdout(), "{}", serde_json::to_string(&*report)?)?;
            std::mem::take(&mut report.longest_gap);
        }
    };
    tasks.run_until(reporting).await
}

async fn start_clients(process: Rc<Process>) -> Result<()> {
    let turns = Arc::new(Semaphore::new(STARTING_MAX as usize));
    for number in process.plan.clients.clone() {
        let (process, turn) = (process.clone(), turns.clone().acquire_owned().await?);
        spawn_local(async move {
            if let Err(error) =
                session::run(Transport::new(process.clone(), number), number, turn).await
            {
                let counts = &mut process.report.borrow_mut().counts;
                counts.expired += 1;
                if counts.expired <= PRINTED_LOSSES_MAX {
                    eprintln!("  client {number}: {error:#}");
                }
            }
        });
    }
    drop(turns.acquire_many(STARTING_MAX).await?);
    Ok(())
}

pub fn connector(ca: &std::path::Path) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca)?)?;
    let mut config = ClientConfig::builder_with_provider(Arc::new(baton_trust::provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    // Real clients are separate processes, and cannot resume each other's TLS sessions.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}
