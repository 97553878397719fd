//! Runs the binary against a mock API server to test exit codes, namespaces and log streaming.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

/// Maps a request's method, path and body to a status code and response body.
type Handler = dyn Fn(&str, &str, &str) -> (u16, String) + Send + Sync;

/// A mock API server, with a kubeconfig that selects the namespace `shop`.
pub(crate) struct MockApiServer {
    kubeconfig: PathBuf,
}

impl MockApiServer {
    fn new(handler: impl Fn(&str, &str) -> (u16, String) + Send + Sync + 'static) -> Self {
        Self::with_bodies(move |method, path, _| handler(method, path))
    }

    /// Starts a server whose `handler` receives each request's method, path and body.
    pub(crate) fn with_bodies(
        handler: impl Fn(&str, &str, &str) -> (u16, String) + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let config = json!({
            "clusters": [{ "name": "c", "cluster": { "server": format!("http://{address}") } }],
            "users": [{ "name": "u", "user": {} }],
            "contexts": [{ "name": "x", "context": { "cluster": "c", "user": "u", "namespace": "shop" } }],
            "current-context": "x",
        });
        let name = format!("kubectl-valkey-{}-{}.json", std::process::id(), address.port());
        let kubeconfig = std::env::temp_dir().join(name);
        std::fs::write(&kubeconfig, config.to_string()).unwrap();
        let handler: Arc<Handler> = Arc::new(handler);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let handler = handler.clone();
                std::thread::spawn(move || serve(&stream.unwrap(), &*handler));
            }
        });
        Self { kubeconfig }
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kubectl-valkey"));
        command.env_clear().env("KUBECONFIG", &self.kubeconfig).args(args).stdin(Stdio::null());
        command
    }

    /// Runs the plugin. Returns its exit code and its combined stdout and stderr.
    pub(crate) fn run(&self, args: &[&str]) -> (Option<i32>, String) {
        let Output { status, stdout, stderr } = self.command(args).output().unwrap();
        (status.code(), String::from_utf8([stdout, stderr].concat()).unwrap())
    }
}

impl Drop for MockApiServer {
    fn drop(&mut self) {
        std::fs::remove_file(&self.kubeconfig).unwrap();
    }
}

/// Answers one request, and closes the connection.
fn serve(mut stream: &TcpStream, handler: &Handler) {
    let mut reader = BufReader::new(stream);
    let (mut request_line, mut length) = (String::new(), 0);
    reader.read_line(&mut request_line).unwrap();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let line = line.trim().to_lowercase();
        if line.is_empty() {
            break;
        }
        length = line.strip_prefix("content-length: ").map_or(length, |text| text.parse().unwrap());
    }
    let mut request_body = vec![0; length];
    reader.read_exact(&mut request_body).unwrap();
    let mut tokens = request_line.split([' ', '?']);
    let (code, body) =
        handler(tokens.next().unwrap(), tokens.next().unwrap(), str::from_utf8(&request_body).unwrap());
    let head = format!("HTTP/1.1 {code} -\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all((head + &body).as_bytes()).unwrap();
}

/// Returns an API server error response: the HTTP status code and a `Status` body.
pub(crate) fn refusal(code: u16, message: &str) -> (u16, String) {
    let reason = if code == 403 { "Forbidden" } else { "BadRequest" };
    let status =
        json!({ "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message });
    (code, status.to_string())
}

/// Returns a minimal `ValkeyCluster` named "demo" in the namespace `shop`.
pub(crate) fn demo_cluster() -> Value {
    let metadata = json!({ "name": "demo", "namespace": "shop", "resourceVersion": "1" });
    json!({ "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster", "metadata": metadata,
        "spec": { "shards": 1 } })
}

#[test]
fn exit_codes_distinguish_usage_and_access_errors() {
    let server = MockApiServer::new(|_, _| {
        refusal(403, r#"forbidden: User "u" cannot list resource "valkeyclusters""#)
    });
    for (args, code, expected) in [
        (&["rights", "foo"][..], 2, "rotate-passwords"),
        (&["gone", "demo", "abc"], 2, "40 hexadecimal digits"),
        (&["plan", "-f", "missing.yaml"], 2, "missing.yaml: No such file"),
        (&["check"], 3, "requires permission to list valkeyclusters"),
        (&["status", "demo"], 3, "access denied in namespace shop"),
        (&["rights", "status"], 0, "namespace: shop"),
        (&["rights", "status", "-n", "other"], 0, "namespace: other"),
    ] {
        let (exit_code, text) = server.run(args);
        assert!(exit_code == Some(code) && text.contains(expected), "{args:?}: {exit_code:?} {text}");
    }
}

#[test]
fn missing_login_suggests_users() {
    let mut object = demo_cluster();
    object["metadata"]["uid"] = json!("u");
    object["spec"]["users"] = json!([{ "name": "app" }, { "name": "default", "enabled": false }]);
    let server = MockApiServer::new(move |_, path| match path.rsplit('/').next() {
        Some("demo") => (200, object.to_string()),
        _ => (200, json!({ "metadata": {}, "items": [] }).to_string()),
    });
    for args in [&["cli", "demo", "--pod", "a", "--", "get", "a"][..], &["probe", "demo", "--for", "1s"]] {
        let (code, text) = server.run(args);
        assert!(
            code != Some(0) && text.contains("this cluster requires authentication; add --user app\n"),
            "{code:?} {text}"
        );
    }
}

#[test]
fn rejected_change_exits_1_with_reason() {
    let message = "admission webhook \"freeze\" denied the request: no changes today";
    let server = MockApiServer::new(move |method, _| match method {
        "GET" => (200, demo_cluster().to_string()),
        _ => refusal(403, message),
    });
    assert_eq!(server.run(&["pause", "demo"]), (Some(1), format!("error: {message}\n")));
    let (code, text) = server.run(&["plan", "demo", "--set", "shards=2"]);
    assert!(code == Some(1) && text.contains(message), "{code:?} {text}");
}

#[test]
fn logs_retry_until_container_starts() {
    let log_requests = AtomicUsize::new(0);
    let server = MockApiServer::new(move |_, path| match path.rsplit('/').next() {
        Some("demo") => (200, demo_cluster().to_string()),
        Some("log") if log_requests.fetch_add(1, Ordering::Relaxed) == 0 => refusal(400, "ContainerCreating"),
        Some("log") => (200, "ready\n".to_owned()),
        _ => {
            let pod = json!({ "metadata": { "name": "valkey-demo-0-0", "uid": "1" } });
            (200, json!({ "metadata": {}, "items": [pod] }).to_string())
        }
    });
    let mut logs = server.command(&["logs", "demo", "-f"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(logs.stdout.take().unwrap()).read_line(&mut line).unwrap();
    logs.kill().unwrap();
    logs.wait().unwrap();
    assert_eq!(line, "valkey-demo-0-0  ready\n");
}
