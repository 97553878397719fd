//! Tests for exec and port-forward: protocol versions 4 and 5, broken connections, proxies and
//! hostnames.

use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use clap::Parser as _;
use kubectl_valkey::args::Arguments;
use kubectl_valkey::connection::Connection;
use kubectl_valkey::member_addresses::member_addresses;
use ledger::resp::Endpoint;
use serde_json::{Value, json};
use tungstenite::protocol::Role;
use tungstenite::{Message, WebSocket};
use valkey_cluster_core::api::{ValkeyCluster, ValkeyClusterSpec};

use super::program::demo_cluster;
use super::test_env::{TestEnv, TlsStream, code_and_output, default_reply, header, http_proxy, reply};

/// A fake `valkey-cli` that handles two fixed commands, and otherwise echoes its stdin in angle brackets.
const VALKEY_CLI: &str = r#"shift
case $1 in ping) echo PONG;; wrong) echo unknown >&2; exit 1;; *) echo "<$(cat)>";; esac"#;

/// Accepts a WebSocket with the given version of the `channel.k8s.io` protocol.
fn accept_websocket(head: &str, mut stream: TlsStream, version: u8) -> WebSocket<TlsStream> {
    let key =
        tungstenite::handshake::derive_accept_key(header(head, "sec-websocket-key").unwrap().as_bytes());
    let protocol = format!("sec-websocket-protocol: v{version}.channel.k8s.io");
    let upgrade = "HTTP/1.1 101 -\r\nconnection: Upgrade\r\nupgrade: websocket";
    write!(stream, "{upgrade}\r\nsec-websocket-accept: {key}\r\n{protocol}\r\n\r\n").unwrap();
    WebSocket::from_raw_socket(stream, Role::Server, None)
}

/// Builds a message for a channel: 0 to 2 are the standard streams, and 3 carries the exit status.
fn channel_message(channel: u8, bytes: &[u8]) -> Message {
    Message::binary([&[channel], bytes].concat())
}

/// Spawns the command from an exec request, with the given directory first on `PATH`.
fn start_command(head: &str, folder: &Path) -> Child {
    let url_decode = |text: &str| {
        let text = text.replace('+', " ");
        let mut parts = text.split('%');
        let first = parts.next().unwrap().to_owned();
        parts.fold(first, |all, p| {
            format!("{all}{}{}", char::from(u8::from_str_radix(&p[..2], 16).unwrap()), &p[2..])
        })
    };
    let pairs = head.split(' ').nth(1).unwrap().split(['?', '&']);
    let args: Vec<String> = pairs.filter_map(|pair| pair.strip_prefix("command=")).map(url_decode).collect();
    let mut command = Command::new(&args[0]);
    command.args(&args[1..]).env("PATH", format!("{}:/usr/bin:/bin", folder.display()));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Acts as the kubelet: forwards input to the process, then sends its output and status when it exits.
fn serve_exec(mut socket: WebSocket<TlsStream>, mut process: Child) {
    let mut stdin = process.stdin.take();
    let (output_sender, output_receiver) = mpsc::channel();
    std::thread::spawn(move || output_sender.send(process.wait_with_output().unwrap()));
    socket.get_ref().sock.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
    let output = loop {
        match socket.read() {
            // In protocol version 5, `[255, N]` closes channel N, here stdin.
            Ok(Message::Binary(bytes)) if bytes[..] == [255, 0] => stdin = None,
            Ok(Message::Binary(bytes)) => stdin.as_ref().unwrap().write_all(&bytes[1..]).unwrap(),
            Err(tungstenite::Error::Io(why)) if why.kind() == ErrorKind::WouldBlock => {}
            // The client has closed all streams.
            _ => return,
        }
        if let Ok(output) = output_receiver.try_recv() {
            break output;
        }
    };
    let failure = json!({ "status": "Failure", "reason": "NonZeroExitCode" });
    let status = if output.status.success() { json!({ "status": "Success" }) } else { failure };
    for (channel, bytes) in [(1, output.stdout), (2, output.stderr), (3, status.to_string().into_bytes())] {
        socket.send(channel_message(channel, &bytes)).unwrap();
    }
    read_to_close(socket);
}

/// Waits for the client to disconnect. Closing with unread input would reset the connection.
fn read_to_close(mut socket: WebSocket<TlsStream>) {
    socket.get_ref().sock.set_read_timeout(None).unwrap();
    while socket.read().is_ok() {}
}

/// Returns a test environment whose API server hands each exec request to `serve`.
fn with_exec(version: u8, serve: impl Fn(&str, WebSocket<TlsStream>) + Send + Sync + 'static) -> TestEnv {
    TestEnv::with_handler(move |head, mut stream| {
        if head.contains("/exec?") {
            serve(head, accept_websocket(head, stream, version));
        } else {
            default_reply(head, &mut stream);
        }
    })
}

#[test]
fn cli_relays_streams_and_exit_code() {
    for version in [4, 5] {
        let folder = Arc::new(OnceLock::<std::path::PathBuf>::new());
        let programs = folder.clone();
        let env =
            with_exec(version, move |head, socket| serve_exec(socket, start_command(head, programs.wait())));
        folder.set(env.folder.clone()).unwrap();
        env.install_script("valkey-cli", VALKEY_CLI);
        let (proxy, tunnels) = http_proxy(env.port);
        let long = "x".repeat(20_000);
        for (args, input, code, expected) in [
            ("-- ping", "", 0, "PONG\n".to_owned()),
            ("-- wrong", "", 1, "unknown\n".to_owned()),
            ("--", "get a\nget b", 0, "<get a\nget b>\n".to_owned()),
            ("--", "", 0, "<>\n".to_owned()),
            ("-- -x set a", &long, 0, format!("<{long}>\n")),
        ] {
            env.write("input", input);
            let mut command = env.command(&format!("cli demo --pod p {args}"));
            command.env("HTTPS_PROXY", &proxy).stdin(std::fs::File::open(env.folder.join("input")).unwrap());
            assert_eq!(
                code_and_output(&command.output().unwrap()),
                (Some(code), expected),
                "v{version} {args}"
            );
            assert_eq!(tunnels.take().len(), env.requests.take().len());
        }
        // A command given as arguments must not wait for stdin to close.
        let (input, _open) = std::io::pipe().unwrap();
        let output = env.command("cli demo --pod p ping").stdin(input).output().unwrap();
        assert_eq!(code_and_output(&output), (Some(0), "PONG\n".to_owned()));
    }
}

#[test]
fn exec_without_exit_status_fails() {
    let closed: fn(WebSocket<TlsStream>) = |mut socket| {
        socket.close(None).unwrap();
        while socket.read().is_ok() {}
    };
    let refused: fn(WebSocket<TlsStream>) = |mut socket| {
        let status = json!({ "status": "Failure", "message": "container not found" });
        socket.send(channel_message(3, status.to_string().as_bytes())).unwrap();
        read_to_close(socket);
    };
    for (end_session, expected) in
        [(closed, "without a result"), (drop, "without a result"), (refused, "container not found")]
    {
        let env = with_exec(4, move |_, socket| end_session(socket));
        let (code, text) = code_and_output(&env.command("cli demo --pod p ping").output().unwrap());
        assert!(code == Some(3) && text.contains(expected), "{code:?} {text}");
    }
}

fn pod_list(name: &str, ip: &str) -> Value {
    let status = json!({ "phase": "Running", "podIP": ip });
    json!({ "metadata": {}, "items": [{ "metadata": { "name": name }, "status": status }] })
}

/// Serves a port-forward to a fake operator that has not measured the load yet.
fn serve_port_forward(mut socket: WebSocket<TlsStream>) {
    let port = u16::try_from(valkey_cluster_core::installation::HTTP_PORT).unwrap().to_le_bytes();
    // The data channel (0) and the error channel (1) each start with the port number.
    for channel in [0, 1] {
        socket.send(channel_message(channel, &port)).unwrap();
    }
    assert!(socket.read().unwrap().into_data().starts_with(b"\0GET /metrics/load/shop/demo HTTP/1.1\r\n"));
    let page = b"HTTP/1.1 404 -\r\ntransfer-encoding: chunked\r\n\r\n7\r\nunknown\r\n0\r\n\r\n";
    socket.send(channel_message(0, page)).unwrap();
    read_to_close(socket);
}

#[test]
fn port_forward_uses_proxy_and_reports_denial() {
    for (is_allowed, expected) in [(true, "has not measured it yet"), (false, "kubectl valkey rights top")] {
        let env = TestEnv::with_handler(move |head, mut stream| {
            let mut cluster = demo_cluster();
            cluster["spec"]["balance"] = json!({ "by": "CPU" });
            match head.split([' ', '?']).nth(1).unwrap().rsplit('/').next().unwrap() {
                "demo" => reply(head, &mut stream, 200, &cluster),
                "pods" => reply(head, &mut stream, 200, &pod_list("operator", "127.0.0.1")),
                "portforward" if is_allowed => serve_port_forward(accept_websocket(head, stream, 4)),
                "portforward" => {
                    reply(head, &mut stream, 403, &json!({ "code": 403, "reason": "Forbidden" }));
                }
                _ => default_reply(head, &mut stream),
            }
        });
        let (proxy, tunnels) = http_proxy(env.port);
        let (_, text) =
            code_and_output(&env.command("top demo --slots").env("HTTPS_PROXY", proxy).output().unwrap());
        assert!(text.contains(expected), "{text}");
        assert_eq!(tunnels.take().len(), env.requests.take().len());
    }
}

#[tokio::test]
async fn resolves_hostnames_of_new_pods() {
    let list_requests = AtomicUsize::new(0);
    let env = TestEnv::with_handler(move |head, mut stream| {
        if head.contains("/services") {
            return reply(head, &mut stream, 403, &json!({}));
        }
        match list_requests.fetch_add(1, Ordering::Relaxed) {
            0 => reply(head, &mut stream, 200, &pod_list("valkey-demo-0-0", "10.0.0.7")),
            1 => reply(head, &mut stream, 500, &json!({})),
            _ => reply(head, &mut stream, 200, &pod_list("valkey-demo-0-1", "10.0.0.8")),
        }
    });
    let direct = |c: &mut Value| {
        c["clusters"][0]["cluster"]["server"] = json!(format!("https://127.0.0.1:{}", env.port));
    };
    env.write_kubeconfig(direct);
    let kubeconfig = env.folder.join("config");
    let args = ["kubectl valkey", "status", "--kubeconfig", kubeconfig.to_str().unwrap()];
    let connection = Connection::open(&Arguments::parse_from(args).selection).await.unwrap();
    let cluster = ValkeyCluster::new("demo", ValkeyClusterSpec::default());
    let map = member_addresses(&connection, &cluster).await.unwrap();
    let find = |host: &str| map(&Endpoint { host: host.to_owned(), port: 6379 }).map(|at| at.to_string());
    assert_eq!(find("valkey-demo-0-0.nodes.shop.svc.cluster.local").as_deref(), Some("10.0.0.7:6379"));
    assert_eq!(find("fd00::7").as_deref(), Some("[fd00::7]:6379"));
    let wait_for_new_pod = async {
        while find("valkey-demo-0-1.nodes.shop.svc.cluster.local").as_deref() != Some("10.0.0.8:6379") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), wait_for_new_pod).await.unwrap();
}
