//! The `batond` process: loads the configuration, starts the member and its servers, and handles signals and shutdown.

use std::convert::Infallible;
use std::error::Error;
use std::io::{self, Write};
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::pin::pin;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::Duration;

use baton_cli_common::sanitize::sanitized;
use batond_base::config::{self, Action, BATON_VERSION, Config, ConfigError, ETCD_VERSION, Url};
use batond_base::core_thread::{self, pausable};
use batond_base::telemetry::logging::{self, Logging};
use batond_base::telemetry::metrics::{Calls, Metrics, UPKEEP_INTERVAL, record_features};
use batond_base::tls::Tls;
use batond_base::{client_capacity, memory, platform};
use batond_coordination::inspect::monitoring::ProcessInfo;
use batond_coordination::rpc::Limits;
use batond_replication::core::Core;
use batond_replication::maintenance::corruption_check::kv_hash;
use batond_replication::node::{REMOVED_MEMBER_ERROR, REMOVED_MEMBER_HELP};
use batond_storage::autopilot_files::Marker;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio_util::either::Either;
use tower::service_fn;
use tower::util::BoxCloneSyncService;

use super::boot::{self, BootError};
use super::dev::{self, DevProcess};
use crate::api::gate::{Gate, Phase};
use crate::api::gateway::Gateway;
use crate::api::grpc::{Direct, Services};
use crate::api::http::{Http, Paths, Probe, RPC_MOUNTS, behind};
use crate::api::transport::{
    ConnectionLimiter, ConnectionLimits, Handlers, Listener, Protocols, Server, Threads, bind,
    handle_grpc, reserve,
};
use crate::api::ui;
use crate::api::v2::{self, V2};

/// Interval for returning freed memory to the OS.
const MEMORY_INTERVAL: Duration = Duration::from_secs(5);

/// Exit code for an invalid command line.
const EXIT_USAGE: u8 = 2;

/// Runs `batond` and returns its exit code. `built` describes the build, and is printed at the end of the version output.
pub fn main(built: &str) -> ExitCode {
    let args: Result<Vec<String>, _> = std::env::args_os()
        .skip(1)
        .map(std::ffi::OsString::into_string)
        .collect();
    let Ok(args) = args else {
        return usage_error("an argument is not valid UTF-8");
    };
    if args.first().is_some_and(|arg| arg == "inspect") {
        return inspect(&args[1..]);
    }
    let env: Vec<(String, String)> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let is_init = args.first().is_some_and(|arg| arg == "init");
    match config::load(&args[usize::from(is_init)..], &env) {
        Ok(Action::Print(text)) => print(&text),
        Ok(Action::Version(text)) => print(&(text + built)),
        Ok(action) if is_init => init(&action),
        Ok(Action::Serve(mut config)) => {
            fit_to_memory(&mut config);
            serve(*config, built)
        }
        Ok(Action::Supervise(cluster)) => match dev::supervise(cluster) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                let _ = writeln!(io::stderr(), "cannot run the development cluster: {error}");
                ExitCode::FAILURE
            }
        },
        Err(ConfigError {
            message,
            is_usage: true,
        }) => usage_error(&message),
        Err(refusal) => {
            // The log configuration is not available, so use the defaults.
            match logging::start(&config::Log::default()) {
                Ok(logging) => refuse_config(&logging, &refusal),
                Err(error) => usage_error(&format!("{refusal} (and cannot log: {error})")),
            }
        }
    }
}

fn print(text: &str) -> ExitCode {
    match io::stdout().write_all(text.as_bytes()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn usage_error(message: &str) -> ExitCode {
    let message = sanitized(message.to_owned());
    let _ = writeln!(io::stderr(), "{message}\n{}", config::usage());
    ExitCode::from(EXIT_USAGE)
}

fn fail(logging: &Logging, error: &dyn Error) -> ExitCode {
    let error = sanitized(error.to_string());
    tracing::error!(%error, "cannot start");
    logging.flush();
    ExitCode::FAILURE
}

/// Reports an invalid configuration. The exit code is 1, as in etcd, except in a service of `Type=notify`: its
/// `RestartPreventExitStatus` must tell this error from those that a restart can fix.
fn refuse_config(logging: &Logging, refusal: &dyn Error) -> ExitCode {
    let code = fail(logging, refusal);
    std::env::var_os("NOTIFY_SOCKET").map_or(code, |_| ExitCode::from(EXIT_USAGE))
}

/// Runs `batond inspect <data-dir> [--entries]`. Fails if any of the data is unreadable.
fn inspect(args: &[String]) -> ExitCode {
    let (flags, dirs): (Vec<&str>, Vec<&str>) = args
        .iter()
        .map(String::as_str)
        .partition(|arg| arg.starts_with('-'));
    let shows_entries = match flags[..] {
        [] => Some(false),
        ["--entries" | "-entries"] => Some(true),
        _ => None,
    };
    let (Some(shows_entries), [dir]) = (shows_entries, &dirs[..]) else {
        return usage_error("inspect takes a data directory and an optional --entries flag");
    };
    let found = batond_storage::inspect(Path::new(dir), shows_entries);
    let printed = print(&format!("{found:#}\n"));
    let is_damaged = ["identity", "log", "state"].map(|part| !found[part]["error"].is_null());
    if is_damaged.contains(&true) {
        return ExitCode::FAILURE;
    }
    printed
}

/// Runs `batond init`.
fn init(action: &Action) -> ExitCode {
    let Action::Serve(config) = action else {
        return usage_error("init takes the flags or the config file of a member");
    };
    let logging = match logging::start(&config::Log::default()) {
        Ok(logging) => logging,
        Err(error) => return usage_error(&error.to_string()),
    };
    let runtime = core_thread::runtime().map_err(BootError::Start);
    match runtime.and_then(|it| it.block_on(boot::init(config))) {
        Ok(()) => {
            logging.flush();
            ExitCode::SUCCESS
        }
        Err(error) => fail(&logging, &error),
    }
}

/// Sets the memory limit, and keeps the default value cache within a sixteenth of it.
fn fit_to_memory(config: &mut Config) {
    memory::init(config.memory_limit_bytes);
    // Clients can connect before the member is ready and tracks the size of its state.
    client_capacity::update_budget(0);
    if !config.is_value_cache_given {
        config.values.long_bytes = memory::share(16, config.values.long_bytes);
    }
}

/// Runs a member until it is told to stop.
fn serve(config: Config, built: &str) -> ExitCode {
    let logging = match logging::start(&config.log) {
        Ok(logging) => logging,
        Err(error) => return usage_error(&error.to_string()),
    };
    abort_on_panic();
    #[cfg(feature = "chaos")]
    if let Err(error) = batond_base::chaos::start() {
        return usage_error(&error);
    }
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    log_config(&config);
    let runtime = match core_thread::runtime() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&logging, &error),
    };
    let dev = config.dev.map(|_| DevProcess::create(&config.data_dir));
    let process = match dev.transpose() {
        Ok(dev) => Process {
            logging: logging.clone(),
            dev,
        },
        Err(error) => return fail(&logging, &error),
    };
    let result = runtime.block_on(run(config, &process, built));
    // Do not wait for the remaining tasks, which can no longer finish.
    runtime.shutdown_background();
    process.clean_up();
    match result {
        Ok(Exit::Stop) => {
            tracing::info!("stopped");
            logging.flush();
            ExitCode::SUCCESS
        }
        Ok(Exit::Restart) => {
            logging.flush();
            fail(&logging, &restart())
        }
        Err(error) => match error.downcast_ref::<BootError>() {
            Some(refusal) if refusal.is_misconfiguration() => refuse_config(&logging, refusal),
            _ => fail(&logging, &*error),
        },
    }
}

/// The resources that must be released however the process exits.
#[derive(Clone)]
struct Process {
    logging: Logging,
    dev: Option<DevProcess>,
}

impl Process {
    fn clean_up(&self) {
        if let Some(dev) = &self.dev {
            // A merge that is still running fails without its files, which no longer matters.
            batond_base::telemetry::store_log::stop();
            dev.remove_data();
        }
    }

    /// Exits with a failure, without stopping the member first.
    fn exit_now(&self) -> ! {
        self.clean_up();
        self.logging.flush();
        std::process::exit(1)
    }
}

/// Next step of the process once the member has stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    Stop,
    /// The member has diverged, cannot load its keys or was removed. It repairs its state or rejoins when it starts.
    Restart,
}

impl Exit {
    /// Lets a signal that arrived during the shutdown cancel a restart.
    fn unless_stop_requested(self, stop_requested: &watch::Receiver<bool>) -> Self {
        if *stop_requested.borrow() {
            Self::Stop
        } else {
            self
        }
    }
}

/// Replaces this process with a new run of the same program, so that no supervisor is needed. Returns only on failure.
fn restart() -> io::Error {
    // The link in /proc still works after an upgrade has replaced the file, but would rename the process to "exe".
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let mut args = std::env::args_os();
    Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()))
        .arg0(args.next().unwrap_or_default())
        .args(args)
        .exec()
}

/// Aborts the process on any panic, also in builds that unwind. A task that unwinds would leave the state half changed behind
/// a lock that is not poisoned.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
}

fn log_config(config: &Config) {
    let list = |urls: &[Url]| urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",");
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    tracing::info!(
        "etcd-version" = ETCD_VERSION,
        "baton-version" = BATON_VERSION,
        name = config.name,
        "data-dir" = %config.data_dir.display(),
        "heartbeat-interval-ms" = millis(config.heartbeat_interval),
        "election-timeout-ms" = millis(config.election_timeout),
        "snapshot-count" = config.snapshot_count,
        "snapshot-catchup-entries" = config.snapshot_catchup_entries,
        "listen-peer-urls" = list(&config.addresses.listen_peers),
        "listen-client-urls" = list(&config.addresses.listen_clients),
        "listen-metrics-urls" = list(&config.addresses.listen_metrics),
        "advertise-client-urls" = list(&config.addresses.advertise_clients),
        "initial-advertise-peer-urls" = list(&config.addresses.advertise_peers),
        "initial-cluster-token" = config.first_start.token,
        "quota-backend-bytes" = config.quota_backend_bytes,
        "rpc-threads" = config.rpc_threads,
        "value-cache-bytes" = config.values.long_bytes,
        "memory-limit-bytes" = memory::limit_bytes(),
        "starting a member"
    );
}

async fn run(mut config: Config, process: &Process, built: &str) -> Result<Exit, Box<dyn Error>> {
    let metrics = Metrics::install()?;
    record_features(&config.features);
    let limiter = ConnectionLimiter::prepare(config.rpc_threads)?;
    let threads = Threads::start(config.rpc_threads)?;
    let mut stop_requested = watch_signals(&threads, process);
    let tls = config.client_tls.as_ref().map(Tls::load).transpose()?;
    let clients = reserve_clients(&config)?;
    let peers = config.dev.map(|_| bind_for_dev(&mut config, &clients));
    let (peers, config) = (peers.transpose()?, &config);
    let fatal = fatal(config, process, stop_requested.clone());
    // An orchestrator may start the other founders only once this port is open, as etcd's is.
    let on_first_start = || {
        if config.autopilot.is_none()
            && let Err(error) = clients.iter().try_for_each(|(it, _)| it.listen())
        {
            fatal(error.to_string());
        }
    };
    let bind_monitors = || bind(&config.addresses.listen_metrics, config.socket_reuse_port);
    let monitors = match config.autopilot {
        Some(_) => Either::Left(boot::start_probes(config, limiter.clone(), tls.clone())?),
        None => Either::Right(bind_monitors()?),
    };

    // Startup may wait for peers indefinitely, so a signal must be able to interrupt it.
    let mut member = tokio::select! {
        started = boot::start(config, peers, threads.runtimes().next(), Arc::clone(&fatal), on_first_start) => started?,
        _ = stop_requested.wait_for(|requested| *requested) => return Ok(Exit::Stop),
    };
    let core = member.node.core().clone();
    let mut differs = core.health().divergence();
    let calls = Calls::new(config.extensive_metrics);
    let node = &member.node;
    let (lessor, auth) = (Arc::clone(node.lessor()), Arc::clone(node.auth()));
    let limits = Limits::of(config);
    let background = threads.runtimes().next();
    let services = Services::new(core.clone(), lessor, auth, limits).in_process(ProcessInfo {
        version: format!("batond version: {BATON_VERSION}\n{built}"),
        settings: config.reported_settings.clone(),
        metrics: metrics.clone(),
        activity: Arc::clone(node.activity()),
        background: background.clone(),
    });
    let gate = Arc::new(Gate::new(core.clone()));
    let routes = services.routes().behind(Arc::clone(&gate));
    let slow_call = config.warning_unary_request_duration;
    let mut http = Http::new(
        Probe::of(&services, Arc::clone(&gate)),
        metrics.clone(),
        config.cors.clone(),
        config.host_whitelist.clone(),
    );
    if config.enable_gateway {
        let direct = Direct::new(&services, Arc::clone(&gate), calls.clone(), slow_call);
        let (routes, calls) = (routes.clone(), calls.clone());
        let calls = service_fn(move |request| {
            let (routes, calls) = (routes.clone(), calls.clone());
            async move {
                let response = handle_grpc(routes, &calls, slow_call, request).await;
                Ok(response.map(tonic::body::Body::new))
            }
        });
        let calls = BoxCloneSyncService::new(calls);
        let calls_max = config.max_concurrent_streams;
        let pages =
            Gateway::new(calls, direct, limits.message_bytes_max(), calls_max).into_handler();
        for prefix in RPC_MOUNTS {
            http.add(prefix, Arc::clone(&pages));
        }
        if config.enable_ui {
            let core = core.clone();
            let members = move || core.stale_state().members().values().cloned().collect();
            http.add(ui::PREFIX, ui::into_handler(Box::new(members)));
        }
    }
    let v2_watchers = Arc::<v2::Watchers>::default();
    node.observe(Box::new({
        let v2_watchers = Arc::clone(&v2_watchers);
        move |effects| v2_watchers.effects(effects)
    }));
    if config.enable_v2 {
        let v2 = V2::new(
            core.clone(),
            services.authenticator(),
            Arc::clone(node.auth()),
            Arc::clone(&v2_watchers),
        );
        http.add(v2::PREFIX, behind(Arc::clone(&gate), v2.into_handler()));
    }
    let http = http.into_handler();
    let peers = member.serve_peers(http.clone(), calls.clone(), limiter.clone())?;
    if let Some(tls) = &tls {
        tls.make_certificate()?;
        background.spawn(Arc::clone(tls).watch());
    }
    let loaded = tokio::select! {
        biased;
        loaded = member.node.keys_loaded() => loaded,
        // The member has applied nothing, and its WAL is always durable.
        _ = stop_requested.wait_for(|requested| *requested) => return Ok(Exit::Stop),
    };
    if let Err(error) = loaded {
        tracing::warn!(%error, "cannot load the keys; restarting to rebuild the state store");
        Marker::load_failed(&config.data_dir).write("")?;
        return Ok(Exit::Restart);
    }
    background.spawn(upkeep(metrics));
    background.spawn(release_free_memory());
    background.spawn(count_leader_changes(core.clone()));
    background.spawn(pausable(v2::expire(core.clone(), v2_watchers)));

    let running = services.clone();
    background.spawn(pausable(async move { running.run().await }));

    let handlers = Handlers {
        routes,
        calls,
        http,
        slow_call,
        limiter,
        tls,
    };
    let limits = ConnectionLimits::of_clients(config);
    let monitors = match monitors {
        Either::Left(probes) => {
            probes.stop().await;
            bind_monitors()?
        }
        Either::Right(bound) => bound,
    };
    let monitors = monitors
        .into_iter()
        .map(|listener| (listener, Protocols::Http(Paths::Monitoring)));
    let monitors = Server::start(monitors.collect(), &handlers, &limits, threads.runtimes())?;

    let ready = async {
        member.node.serve_ready(&member.options).await;
        if config.data_checks.at_start {
            let core = member.node.core().clone();
            let _ = background
                .spawn(pausable(kv_hash::check_at_start(core)))
                .await;
        }
    };
    let runtimes = threads.runtimes().and_core(Handle::current());
    let start = async {
        // A member that is catching up refuses connections, so that clients fail over at once. One without quorum may wait
        // indefinitely, so it accepts them and reports the outage.
        let mut ready = pin!(pausable(ready));
        let is_ready = tokio::select! {
            () = &mut ready => true,
            () = until_leaderless(&core) => false,
        };
        for (listener, protocols) in &clients {
            listener.listen()?;
            log_listener(listener, *protocols)?;
        }
        if is_ready {
            gate.enter(Phase::Serving);
        }
        let server = Server::start(clients, &handlers, &limits, &runtimes)?;
        if !is_ready {
            ready.await;
            gate.enter(Phase::Serving);
        }
        io::Result::Ok(server)
    };
    let clients = tokio::select! {
        biased;
        exit = end(config, &core, &mut stop_requested, &mut differs) => {
            member.node.hand_over().await;
            member.stop().await;
            return Ok(exit.unless_stop_requested(&stop_requested));
        }
        server = start => server?,
    };
    tracing::info!("ready to serve client requests");
    notify_supervisor("READY=1");
    if config.dev.is_some() {
        dev::announce(&config.addresses.advertise_clients[0]);
    }

    let exit = end(config, &core, &mut stop_requested, &mut differs).await;
    gate.enter(Phase::Stopping);
    if *stop_requested.borrow() {
        pausable(async { core.membership().announce_stop() }).await;
    }
    match exit {
        Exit::Stop => notify_supervisor("STOPPING=1"),
        Exit::Restart => clients.begin_shutdown(),
    }
    // Keep serving clients until a new leader can take their requests, then let in-flight requests finish.
    let is_only_voter = core.membership().voters() == [core.member_id()];
    let drains = *stop_requested.borrow() && !*differs.borrow() && !is_only_voter;
    // A new leader needs two renewals of each lease before it can tell a late one, so it could not pace the drain.
    let drains_first = drains && handlers.limiter.needs_long_drain();
    if !drains_first {
        member.node.hand_over().await;
    }
    if drains {
        let has_transfer_failed = !drains_first && core.membership().is_leader();
        tokio::select! {
            () = clients.drain(&handlers.limiter, member.node.lessor().congestion()) => {}
            _ = differs.wait_for(|differs| *differs) => {}
        }
        // Leadership can also return during a drain.
        if !has_transfer_failed {
            member.node.hand_over().await;
        }
    }
    clients.begin_shutdown();
    services.begin_shutdown();
    if member.node.depart().await {
        mark_removed(config);
    }
    member.stop().await;
    clients.stop().await;
    monitors.stop().await;
    threads.stop();
    // Peers never close their streams, so there is nothing to drain.
    drop(peers);
    Ok(exit.unless_stop_requested(&stop_requested))
}

/// Returns once the member is told to stop, was removed from the cluster, or has diverged.
pub(super) async fn end(
    config: &Config,
    core: &Core,
    stop_requested: &mut watch::Receiver<bool>,
    differs: &mut watch::Receiver<bool>,
) -> Exit {
    tokio::select! {
        _ = stop_requested.wait_for(|requested| *requested) => Exit::Stop,
        rejoins = core.membership().until_removed() => {
            if rejoins && mark_removed(config) {
                return Exit::Restart;
            }
            tracing::warn!(error = REMOVED_MEMBER_ERROR, "stopping: {REMOVED_MEMBER_HELP}");
            Exit::Stop
        }
        Ok(_) = differs.wait_for(|differs| *differs) => {
            tracing::error!(
                "found data inconsistency with peers: this member has diverged from the majority, and restarts to \
                 resynchronize. If this happens again, its disk or memory may be failing: replace the machine, then the \
                 member with `batonctl member replace NAME`"
            );
            Exit::Restart
        }
    }
}

/// Makes the next start join under a new identity. Returns whether that is recorded.
pub(super) fn mark_removed(config: &Config) -> bool {
    let marked = Marker::removed(&config.data_dir).write("");
    marked
        .inspect_err(|error| tracing::warn!(%error, "cannot record this member's removal"))
        .is_ok()
}

/// Returns once the member has had time for an election, and has no leader.
async fn until_leaderless(core: &Core) {
    loop {
        tokio::time::sleep(2 * core.identity().election_timeout).await;
        if core.membership().leadership().borrow().leader == 0 {
            return;
        }
    }
}

/// Returns the handler for unrecoverable errors, which logs the error and exits, or restarts a member that can rejoin.
fn fatal(
    config: &Config,
    process: &Process,
    stop_requested: watch::Receiver<bool>,
) -> Arc<dyn Fn(String) + Send + Sync> {
    let (config, process) = (config.clone(), process.clone());
    Arc::new(move |error| {
        tracing::error!(error, "exiting after an unrecoverable error");
        if boot::rejoins_after_failure(&config) && !*stop_requested.borrow() {
            process.logging.flush();
            let error = restart();
            tracing::error!(%error, "cannot restart");
        }
        process.exit_now();
    })
}

/// Becomes true at the first SIGTERM or SIGINT; the second ends the process at once. With `--dev`, it also becomes true when
/// the parent process exits.
///
/// Runs outside the core thread, so that it works even if the core hangs.
fn watch_signals(threads: &Threads, process: &Process) -> watch::Receiver<bool> {
    let (requested, stop_requested) = watch::channel(false);
    if let Some(dev) = process.dev.clone() {
        let requested = requested.clone();
        threads.runtimes().next().spawn(async move {
            dev.until_orphaned().await;
            requested.send_replace(true);
        });
    }
    let process = process.clone();
    threads.runtimes().next().spawn(async move {
        let (mut terminate, mut interrupt) = match (
            signal(SignalKind::terminate()),
            signal(SignalKind::interrupt()),
        ) {
            (Ok(terminate), Ok(interrupt)) => (terminate, interrupt),
            (Err(error), _) | (_, Err(error)) => {
                tracing::warn!(%error, "cannot listen for signals");
                return;
            }
        };
        loop {
            let name = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
            };
            if requested.send_replace(true) {
                tracing::warn!(
                    signal = name,
                    "received a second signal; exiting immediately"
                );
                process.exit_now();
            }
            tracing::info!(signal = name, "received signal; shutting down");
        }
    });
    stop_requested
}

/// Reserves the client ports. If there are dedicated HTTP listeners, the others serve only gRPC.
fn reserve_clients(config: &Config) -> io::Result<Vec<(Listener, Protocols)>> {
    let clients = reserve(&config.addresses.listen_clients, config.socket_reuse_port)?;
    let pages = reserve(&config.addresses.listen_http, config.socket_reuse_port)?;
    let of_clients = if pages.is_empty() {
        Protocols::All(Paths::Client)
    } else {
        Protocols::Grpc
    };
    let clients = clients.into_iter().map(|listener| (listener, of_clients));
    let pages = pages
        .into_iter()
        .map(|listener| (listener, Protocols::Http(Paths::Client)));
    Ok(clients.chain(pages).collect())
}

/// Binds the peer listeners before the member starts, so that it can advertise the ports that the kernel has chosen.
fn bind_for_dev(
    config: &mut Config,
    clients: &[(Listener, Protocols)],
) -> io::Result<Vec<Listener>> {
    let peers = bind(&config.addresses.listen_peers, false)?;
    let clients = clients
        .iter()
        .filter(|(_, protocols)| !matches!(protocols, Protocols::Http(_)));
    config.advertise_bound(
        clients
            .map(|(listener, _)| listener.url())
            .collect::<io::Result<_>>()?,
        peers.iter().map(Listener::url).collect::<io::Result<_>>()?,
    );
    Ok(peers)
}

fn log_listener(listener: &Listener, protocols: Protocols) -> io::Result<()> {
    let traffic = match protocols {
        Protocols::All(_) => "grpc+http",
        Protocols::Grpc => "grpc",
        Protocols::Http(_) => "http",
    };
    let address = listener.address()?;
    if listener.is_plain {
        tracing::info!(
            traffic,
            address,
            "serving client traffic insecurely; this is strongly discouraged!"
        );
    }
    if listener.is_encrypted {
        tracing::info!(traffic, address, "serving client traffic securely");
    }
    Ok(())
}

/// Sends an `sd_notify` message to the service manager, if there is one.
fn notify_supervisor(state: &str) {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    let sent = platform::unix_address(path.as_encoded_bytes())
        .and_then(|address| UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address));
    if let Err(error) = sent {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

async fn upkeep(metrics: Metrics) -> Infallible {
    let mut tick = tokio::time::interval(UPKEEP_INTERVAL);
    loop {
        tick.tick().await;
        metrics.upkeep();
    }
}

/// Periodically returns freed memory to the OS by starting a short-lived thread.
///
/// The allocator releases memory only under heavy allocation or when a thread exits. Otherwise a member that loaded a
/// million keys at startup, or went idle, would stay at its peak usage.
async fn release_free_memory() -> Infallible {
    loop {
        tokio::time::sleep(MEMORY_INTERVAL).await;
        #[allow(clippy::disallowed_methods, reason = "the real process, not simulated")]
        let thread = std::thread::Builder::new()
            .name("memory".to_owned())
            .spawn(|| drop(std::hint::black_box(Box::new(0_u64))));
        if let Err(error) = thread {
            tracing::debug!(%error, "cannot release unused memory");
        }
    }
}

async fn count_leader_changes(core: Core) {
    let mut leadership = core.membership().leadership();
    let mut last_term = None;
    loop {
        // A leader that falls silent and returns in the same term is not a change.
        let now = *leadership.borrow_and_update();
        if now.leader != 0 && last_term.replace(now.term) != Some(now.term) {
            metrics::counter!("etcd_server_leader_changes_seen_total").increment(1);
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn a_panic_aborts_the_process_even_if_it_is_caught() {
        const IS_CHILD: &str = "PANIC_TEST_CHILD";
        if std::env::var_os(IS_CHILD).is_some() {
            abort_on_panic();
            drop(std::panic::catch_unwind(|| panic!("in a task")));
            return;
        }
        let child = Command::new("sh")
            .args(["-c", r#"ulimit -c 0; exec "$0" a_panic_aborts_the_process"#])
            .arg(std::env::current_exe().unwrap())
            .env(IS_CHILD, "1")
            .output();
        let abort = rustix::process::Signal::ABORT.as_raw();
        assert_eq!(child.unwrap().status.signal(), Some(abort));
    }
}
