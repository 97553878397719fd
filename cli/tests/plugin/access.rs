//! Tests that the plugin connects to the API server like kubectl: kubeconfig, options, proxies and
//! credentials.

use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::test_env::{
    TestEnv, certificate, code_and_output, default_reply, header, http_proxy, read_head, reply, socks_proxy,
};

/// A command that makes several API requests.
const STATUS_COMMAND: &str = "status demo";
/// An ID token that expired in 1970.
const EXPIRED_ID_TOKEN: &str = "e30.eyJleHAiOjF9.";
/// An ID token that is valid until 2100.
const VALID_ID_TOKEN: &str = "e30.eyJleHAiOjQxMDI0NDQ4MDB9.";

/// Asserts that a command fails with the `expected` message before reaching the API server.
fn assert_fails_early(env: &TestEnv, args: &str, expected: &str) {
    let (code, text) = code_and_output(&env.command(args).output().unwrap());
    assert!(code == Some(3) && text.contains(expected), "{args}: {code:?} {text}");
    assert_eq!(env.requests.take(), [""; 0], "{args}");
}

fn set_user(env: &TestEnv, user: Value) {
    env.write_kubeconfig(|config| config["users"][0]["user"] = user);
}

#[test]
fn honours_https_proxy_and_no_proxy() {
    let env = TestEnv::new();
    let (proxy, proxied) = http_proxy(env.port);
    let proxied_request = |exceptions: &str| {
        let variables = [("HTTPS_PROXY", &*format!("http://me:p%40ss@{proxy}")), ("NO_PROXY", exceptions)];
        env.first_request(env.command(STATUS_COMMAND).envs(variables));
        proxied.take().pop()
    };
    // This `NO_PROXY` list contains the proxy's address and an empty entry. Neither matches the server.
    let head = proxied_request("localhost,127.0.0.1,").unwrap();
    assert!(head.starts_with(&format!("CONNECT 0.0.0.0:{} ", env.port)), "{head}");
    assert_eq!(header(&head, "proxy-authorization"), Some("Basic bWU6cEBzcw=="));
    assert_eq!(proxied_request("example.com,0.0.0.0/8"), None);
}

#[test]
fn kubeconfig_proxy_overrides_no_proxy() {
    let env = TestEnv::new();
    for (scheme, (proxy, proxied)) in [("http", http_proxy(env.port)), ("socks5", socks_proxy(env.port))] {
        env.write_kubeconfig(|c| {
            c["clusters"][0]["cluster"]["proxy-url"] = json!(format!("{scheme}://{proxy}"));
        });
        env.first_request(env.command(STATUS_COMMAND).env("NO_PROXY", "*"));
        assert!(proxied.take()[0].contains(&format!("0.0.0.0:{}", env.port)), "{scheme}");
    }
    env.write_kubeconfig(|config| config["clusters"][0]["cluster"]["proxy-url"] = json!("ftp://127.0.0.1"));
    assert_fails_early(&env, STATUS_COMMAND, "proxy-url in the kubeconfig is not a usable proxy URL");
}

#[test]
fn merges_kubeconfigs_like_kubectl() {
    let env = TestEnv::new();
    env.write("empty", "");
    env.write("first", "current-context: ''\nusers: [{name: u, user: {token: first}}]");
    let mut command = env.command("status demo --context= --namespace=");
    let head = env.first_request(command.env("KUBECONFIG", "missing::empty:first:config"));
    assert!(head.contains("/namespaces/shop/"), "{head}");
    assert_eq!(header(&head, "authorization"), Some("Bearer first"));
}

#[test]
fn empty_kubeconfig_variable_uses_home_directory() {
    let env = TestEnv::new();
    env.write_kubeconfig(|c| c["clusters"][0]["cluster"]["certificate-authority"] = json!("../ca.pem"));
    std::fs::create_dir(env.folder.join(".kube")).unwrap();
    std::fs::rename(env.folder.join("config"), env.folder.join(".kube/config")).unwrap();
    assert!(
        env.first_request(env.command(STATUS_COMMAND).env("KUBECONFIG", "")).contains("/namespaces/shop/")
    );
}

/// Only the last case, an empty kubeconfig, may fall back to the in-cluster config.
#[test]
fn invalid_selection_fails_without_fallback() {
    let env = TestEnv::new();
    assert_fails_early(&env, "status --kubeconfig missing", "missing");
    assert_fails_early(&env, "status --context y", "has no context y");
    assert_fails_early(&env, "status --cluster d", "has no cluster d");
    assert_fails_early(&env, "status --user w", "has no user w");
    assert_fails_early(&env, "status --server localhost", "use https://HOST:PORT");
    env.write_kubeconfig(|config| config["current-context"] = json!("deleted"));
    assert_fails_early(&env, STATUS_COMMAND, "has no context deleted");
    env.write_kubeconfig(|config| config["clusters"][0]["cluster"]["server"] = json!(""));
    assert_fails_early(&env, STATUS_COMMAND, "has no server");
    env.write("config", "clusters: 5");
    assert_fails_early(&env, STATUS_COMMAND, "config: failed to parse");
    env.write("config", "");
    assert_fails_early(&env, STATUS_COMMAND, "no Kubernetes cluster is selected");
}

#[test]
fn options_override_kubeconfig() {
    let env = TestEnv::new();
    let head = env.first_request(&mut env.command("--user v status demo --as jane --as-uid 7 --as-group a"));
    let names = ["authorization", "impersonate-user", "impersonate-uid", "impersonate-group"];
    assert_eq!(names.map(|name| header(&head, name)), ["Bearer theirs", "jane", "7", "a"].map(Some));
    let head = env.first_request(&mut env.command("status demo --token given"));
    assert_eq!(header(&head, "authorization"), Some("Bearer given"));
    env.write_kubeconfig(|config| config["current-context"] = json!(""));
    let head = env.first_request(&mut env.command("status demo --cluster c --user v"));
    assert!(head.contains("/namespaces/default/") && head.contains("Bearer theirs"), "{head}");
}

#[test]
fn connects_and_verifies_without_kubeconfig() {
    let env = TestEnv::new();
    env.write("config", "");
    env.write("other.pem", &certificates::Ca::new("other").unwrap().pem);
    let args =
        |extra_args: &str| format!("status demo -s https://localhost:{} --token t {extra_args}", env.port);
    for trust in ["--certificate-authority ca.pem", "--insecure-skip-tls-verify"] {
        assert!(env.first_request(&mut env.command(&args(trust))).contains("Bearer t"));
    }
    assert_fails_early(&env, &args("--certificate-authority other.pem"), "certificate");
}

#[test]
fn no_credentials_are_sent_without_tls() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let env = TestEnv::new();
    let args = format!("status demo --as jane -s http://{}", server.local_addr().unwrap());
    let mut program = env.command(&args).spawn().unwrap();
    let (mut socket, _) = server.accept().unwrap();
    let head = read_head(&mut socket).unwrap();
    program.kill().unwrap();
    program.wait().unwrap();
    assert_eq!((header(&head, "authorization"), header(&head, "impersonate-user")), (None, Some("jane")));
}

#[test]
fn probe_user_option_selects_valkey_user() {
    let env = TestEnv::new();
    let (_, text) = code_and_output(&env.command("probe demo --user v").output().unwrap());
    assert!(text.contains("the spec has no user v"), "{text}");
    assert!(env.requests.take().iter().all(|head| head.contains("Bearer mine")));
}

#[test]
fn completes_cluster_names() {
    let env = TestEnv::new();
    let mut command = env.command("cli --user app -n other d");
    let (_, text) = code_and_output(&command.arg0("kubectl_complete-valkey").output().unwrap());
    assert_eq!(text, "demo\n:4\n");
    assert!(env.requests.take()[0].contains("/namespaces/other/"));
}

#[test]
fn unresponsive_server_times_out() {
    let env = TestEnv::with_handler(|_, mut stream| drop(stream.read(&mut [0])));
    let (code, text) = code_and_output(&env.command("status demo --request-timeout 300ms").output().unwrap());
    assert!(code == Some(3) && text.contains("no reply within the --request-timeout of 300ms"), "{text}");
}

#[test]
fn retries_overloaded_server() {
    let was_busy = AtomicBool::new(false);
    let env = TestEnv::with_handler(move |head, mut stream| {
        if was_busy.swap(true, Ordering::Relaxed) {
            default_reply(head, &mut stream);
        } else {
            reply(head, &mut stream, 429, &json!({}));
        }
    });
    assert!(env.first_request(&mut env.command(STATUS_COMMAND)).contains("/demo "));
}

/// Configures a credential plugin that prints an `ExecCredential` with this `status`, in which the string `RUN` is
/// replaced by the number of invocations so far. Each invocation logs its inputs as one line of the file `runs`.
fn use_credential_plugin(env: &TestEnv, status: &Value) {
    env.write("runs", "");
    env.write("credential", &json!({ "kind": "ExecCredential", "status": status }).to_string());
    env.install_script("login", r#"echo "$1 $REGION $KUBERNETES_EXEC_INFO" >> runs; sed "s/\"RUN\"/\"$(grep -c . runs)\"/" credential"#);
    let exec = json!({ "apiVersion": "client.authentication.k8s.io/v1", "command": "login", "args": ["token"],
        "env": [{ "name": "REGION", "value": "north" }], "provideClusterInfo": true });
    set_user(env, json!({ "exec": exec }));
}

fn plugin_invocations(env: &TestEnv) -> Vec<String> {
    std::fs::read_to_string(env.folder.join("runs")).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn credential_plugin_runs_once() {
    let env = TestEnv::new();
    let client_cert = certificate(&env.ca);
    for (status, expected) in [
        (json!({ "token": "RUN", "expirationTimestamp": "2100-01-01T00:00:00Z" }), "Bearer 1"),
        (json!({ "token": "RUN", "expirationTimestamp": null }), "Bearer 1"),
        (json!({ "clientCertificateData": client_cert.pem, "clientKeyData": client_cert.key }), "certified"),
    ] {
        use_credential_plugin(&env, &status);
        env.command("check demo").output().unwrap();
        let requests = env.requests.take();
        assert!(requests.len() > 1 && requests.iter().all(|head| head.contains(expected)), "{requests:?}");
        let [input] = &plugin_invocations(&env)[..] else { panic!("{:?}", plugin_invocations(&env)) };
        let request: Value = serde_json::from_str(input.strip_prefix("token north ").unwrap()).unwrap();
        assert_eq!(request["spec"]["interactive"], false);
        assert_eq!(request["spec"]["cluster"]["tls-server-name"], "localhost");
    }
}

#[test]
fn refreshes_expired_token_unless_overridden() {
    let env = TestEnv::new();
    use_credential_plugin(&env, &json!({ "token": "RUN", "expirationTimestamp": "2000-01-01T00:00:00Z" }));
    assert!(env.first_request(&mut env.command("status demo --token given")).contains("Bearer given"));
    assert_eq!(plugin_invocations(&env), [""; 0]);
    assert!(env.first_request(&mut env.command(STATUS_COMMAND)).contains("Bearer 2"));
}

#[test]
fn reports_credential_plugin_errors() {
    let env = TestEnv::new();
    set_user(&env, json!({ "exec": { "command": "login", "installHint": "ask your administrator" } }));
    assert_fails_early(&env, STATUS_COMMAND, "login cannot be started (ask your administrator)");
    env.install_script("login", "echo the session has ended >&2; exit 1");
    assert_fails_early(
        &env,
        STATUS_COMMAND,
        "the session has ended\nerror: the credential plugin login failed",
    );
    env.install_script("login", "echo hello");
    assert_fails_early(&env, STATUS_COMMAND, "did not return an ExecCredential");
}

#[test]
fn renews_expired_oidc_token() {
    let env = TestEnv::with_handler(|head, mut stream| {
        let endpoint = format!("https://{}/token", header(head, "host").unwrap());
        match head.split(' ').nth(1).unwrap() {
            "/.well-known/openid-configuration" => {
                reply(head, &mut stream, 200, &json!({ "token_endpoint": endpoint }));
            }
            "/token" => reply(head, &mut stream, 200, &json!({ "id_token": VALID_ID_TOKEN })),
            _ => default_reply(head, &mut stream),
        }
    });
    let config = json!({ "id-token": EXPIRED_ID_TOKEN, "refresh-token": "r", "client-id": "i", "client-secret": "s",
        "idp-issuer-url": format!("https://localhost:{}", env.port) });
    set_user(&env, json!({ "auth-provider": { "name": "oidc", "config": config } }));
    let requests = || {
        let (code, text) =
            code_and_output(&env.command(STATUS_COMMAND).env("SSL_CERT_FILE", "ca.pem").output().unwrap());
        assert_eq!(code, Some(0), "{text}");
        env.requests.take()
    };
    let without_kubectl = requests();
    assert!(
        without_kubectl[1].starts_with("POST /token ") && without_kubectl[2].contains(VALID_ID_TOKEN),
        "{without_kubectl:?}"
    );
    env.install_script("kubectl", &format!("sed -i.old s/{EXPIRED_ID_TOKEN}/{VALID_ID_TOKEN}/ config"));
    let with_kubectl = requests();
    assert!(with_kubectl.iter().all(|head| head.contains(VALID_ID_TOKEN)), "{with_kubectl:?}");
}
