//! `batonctl service`: argument checks, health checks, draining and a rolling deployment.

use std::time::Duration;

use baton_client::Client;
use baton_recipes::{Baton, Instances, Status};
use baton_test_cluster::process::{Cluster, poll_again};
use baton_test_cluster::programs::tool;
use rustix::process::{Pid, Signal};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::support::background::{Background, wait_for_exit};
use crate::support::{LIMIT, LONG_TIMEOUT, Server, Tool, baton, stop};

fn start(endpoint: &str, line: &str) -> Background {
    Background::start(endpoint, &line.split(' ').collect::<Vec<_>>())
}

#[tokio::test]
async fn invalid_arguments_are_rejected_before_the_command_starts() {
    for line in [
        "service register s/ a:1",
        "service register s a:1 --id=",
        "service register s unix:///a --check-tcp",
        "service register s a:1 --check-http=ftp://a/",
        "service register s a:99999 --check-http=/",
        "service register s a:1 --check-command=",
        "group join g a/b",
    ] {
        let line = format!("{line} -- echo started");
        let output = Tool::batonctl().run("127.0.0.1:1", &line, "").await;
        assert_eq!(
            (output.code, &*output.out),
            (Some(128), ""),
            "{line}: {output}"
        );
    }
}

#[tokio::test]
async fn a_denied_registration_fails_even_if_its_command_would_succeed() {
    let server = Server::start().await;
    for line in [
        "user add root:a",
        "user grant-role root root",
        "user add ann:a",
        "auth enable",
    ] {
        server.ok(line).await;
    }
    let output = server
        .ctl("--user=ann:a service register s a:1 -- true")
        .await;
    assert_eq!(output.code, Some(1), "{output}");
    assert!(output.err.contains("permission denied"), "{output}");
}

#[tokio::test]
async fn an_owner_reports_an_undialable_address_its_replacement_and_its_return() {
    let server = Server::start().await;
    let first = start(&server.address, "service register s 0.0.0.0:1 --id=a");
    first.wait_for_stderr("wildcard address").await;
    first.wait_for_stderr("registered \"").await;
    let second = start(&server.address, "service register s b:1 --id=a");
    first.wait_for_stderr("was replaced").await;
    second.signal(Signal::TERM);
    first.wait_for_stderr("\"s\" is registered again").await;
}

#[tokio::test]
async fn an_instance_is_drained_by_its_address_and_only_the_change_is_printed() {
    let server = Server::start().await;
    server
        .ok(r#"put s/pod-1 {"Addr":"a:1","Metadata":7}"#)
        .await;
    server.ok(r#"put s/pod-2 {"Addr":"b:1"}"#).await;
    let mut watch = start(&server.address, "service watch s -w json --changes");
    assert!(watch.line().await.contains(r#""snapshot":true"#));
    server.ok("service drain s a:1").await;
    let instance = r#"{"id":"pod-1","address":"a:1","status":"draining","weight":1,"metadata":{}}"#;
    assert_eq!(
        watch.line().await,
        format!(r#"{{"name":"s","snapshot":false,"instances":[{instance}],"removed":[]}}"#)
    );
    let stored = server.ok("get s/pod-1").await.out;
    assert!(stored.contains(r#""Metadata":7"#), "{stored}");
}

#[tokio::test]
async fn an_instance_is_ready_only_while_the_target_of_its_probes_redirect_is() {
    let server = Server::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (status, current) = watch::channel(503);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut request) = (BufReader::new(stream), String::new());
            while let Ok(3..) = stream.read_line(&mut request).await {}
            let status = if request.starts_with("GET /old ") {
                302
            } else {
                *current.borrow()
            };
            let response = format!("HTTP/1.1 {status} X\r\nLocation: /new\r\n\r\n");
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    let mut watch = start(&server.address, "service watch s");
    let check = "--check-http=/old --check-interval=50ms --check-timeout=1m";
    let instance = start(
        &server.address,
        &format!("service register s {address} {check}"),
    );
    assert_eq!(watch.line().await, format!("failing {address}"));
    instance.wait_for_stderr("/new returned 503").await;
    // The end of a drain does not override the health check.
    for (flag, shown) in [("", "draining"), (" --undo", "failing")] {
        server.ok(&format!("service drain s {address}{flag}")).await;
        assert_eq!(watch.line().await, format!("{shown} {address}"));
    }
    for (code, shown) in [(200, "ready"), (500, "failing")] {
        status.send_replace(code);
        assert_eq!(watch.line().await, format!("{shown} {address}"));
    }
}

#[tokio::test]
async fn a_hung_probe_command_is_killed_with_its_children() {
    let server = Server::start().await;
    let file = server.cluster.directory().join("probe");
    let probe = format!(
        "--check-command=[ -s {0} ] && exit 1; sleep 600 & echo $! > {0}; wait",
        file.display()
    );
    let register = [
        "service",
        "register",
        "s",
        "a:1",
        "--check-timeout=500ms",
        &probe,
    ];
    let _instance = Background::start(&server.address, &register);
    let started = async {
        loop {
            let text = std::fs::read_to_string(&file).unwrap_or_default();
            match text.trim().parse().ok().and_then(Pid::from_raw) {
                Some(pid) => return pid,
                None => poll_again().await,
            }
        }
    };
    wait_for_exit(tokio::time::timeout(LIMIT, started).await.unwrap()).await;
}

/// An HTTP server that is slow to start, and that a signal kills at once. It exits with its parent.
const HTTP_SERVER: &str = r#"
import os, socket, sys, time
parent = os.getppid()
time.sleep(0.2)
host, port = sys.argv[1].split(":")
server = socket.create_server((host, int(port)))
server.settimeout(1)
while os.getppid() == parent:
    try:
        with server.accept()[0] as client, client.makefile("rb") as request:
            while request.readline().strip(): pass
            client.sendall(b"HTTP/1.0 200 OK\r\n\r\n")
    except OSError: pass
"#;

async fn until_status(instances: &mut Instances, address: &str, status: Option<Status>) {
    let find = |all: Vec<baton_recipes::Instance>| all.into_iter().find(|it| it.address == address);
    while find(instances.all()).map(|it| it.status) != status {
        instances.changed().await;
    }
}

/// Sends requests without retrying them, counts them in `served`, and panics if one fails.
async fn send_requests(instances: Instances, served: watch::Sender<u32>) {
    loop {
        let address = instances.pick().expect("a ready instance").address;
        let mut stream = TcpStream::connect(&address).await.expect(&address);
        stream
            .write_all(b"GET / HTTP/1.0\r\n\r\n")
            .await
            .expect(&address);
        let mut response = String::new();
        stream.read_to_string(&mut response).await.expect(&address);
        assert!(response.contains("200 OK"), "{address}: {response:?}");
        served.send_modify(|count| *count += 1);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
#[ignore = "needs python3"]
async fn a_rolling_deployment_loses_no_request_while_a_member_restarts() {
    let python = tool("python3");
    let mut cluster = Cluster::start(&baton(), 3).await.unwrap();
    let (urls, leader) = (cluster.urls(), cluster.leader().await.unwrap());
    let endpoints = urls.join(",");
    // Each server has its own loopback address, so that no other process can take its port.
    let [.., high, low] = std::process::id().to_be_bytes();
    let address = |number: usize| format!("127.{high}.{low}.{}:18080", number + 2);
    let deploy = |number| {
        let address = address(number);
        let check = "--check-http=/ --check-interval=200ms --check-timeout=1m";
        let line = format!(
            "{LONG_TIMEOUT} service register s {address} --ttl=5m --shutdown-delay=5m {check}"
        );
        let command = ["--", python.to_str().unwrap(), "-Sc", HTTP_SERVER, &address];
        Background::start(
            &endpoints,
            &line.split(' ').chain(command).collect::<Vec<_>>(),
        )
    };
    let scenario = async {
        let client = Client::new(urls).unwrap();
        let mut instances = Baton::builder(&client)
            .build()
            .service("s")
            .unwrap()
            .instances()
            .await
            .unwrap();
        let old = [0, 1, 2].map(&deploy);
        for number in 0..3 {
            until_status(&mut instances, &address(number), Some(Status::Ready)).await;
        }
        let (counter, mut served) = watch::channel(0);
        let requests = send_requests(instances.clone(), counter);
        let rolling = async {
            let mut new = Vec::new();
            for (number, old) in old.into_iter().enumerate() {
                let member = &mut cluster.members[leader];
                match number {
                    1 => stop(member).await,
                    2 => member.start().unwrap(),
                    _ => {}
                }
                // SIGTERM alone must suffice for the last server.
                if number < 2 {
                    let drain = format!("service drain s {}", address(number));
                    while Tool::batonctl().run(&endpoints, &drain, "").await.code != Some(0) {}
                    until_status(&mut instances, &address(number), Some(Status::Draining)).await;
                }
                old.signal(Signal::TERM);
                until_status(&mut instances, &address(number), None).await;
                // The second signal ends the shutdown delay, once the request in flight is complete.
                served.mark_unchanged();
                served.changed().await.unwrap();
                old.signal(Signal::TERM);
                old.exits_with(143).await;
                new.push(deploy(number + 3));
                until_status(&mut instances, &address(number + 3), Some(Status::Ready)).await;
            }
            cluster.ready().await.unwrap();
            new
        };
        tokio::select! { () = requests => {}, _ = rolling => {} }
    };
    tokio::time::timeout(LIMIT, scenario)
        .await
        .expect("the deployment hangs");
}
