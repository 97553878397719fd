//! Tests that the plugin connects to the API server like kubectl: kubeconfig, options, proxies and
//! credentials.

use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::workplace::{
    Workplace, answer_as_usual, certificate, header, http_proxy, outcome, read_head, reply, socks_proxy,
};

/// A command that makes several API requests.
const STATUS: &str = "status demo";
/// An ID token that expired in 1970.
const EXPIRED_ID_TOKEN: &str = "e30.eyJleHAiOjF9.";
/// An ID token that is valid until 2100.
const VALID_ID_TOKEN: &str = "e30.eyJleHAiOjQxMDI0NDQ4MDB9.";

/// Asserts that a command fails with the `expected` message before reaching the API server.
fn assert_unreadable(place: &Workplace, words: &str, expected: &str) {
    let (code, text) = outcome(&place.command(words).output().unwrap());
    assert!(code == Some(3) && text.contains(expected), "{words}: {code:?} {text}");
    assert_eq!(place.requests.take(), [""; 0], "{words}");
}

fn set_user(place: &Workplace, user: Value) {
    place.configure(|config| config["users"][0]["user"] = user);
}

#[test]
fn the_proxy_of_the_environment_is_used_unless_no_proxy_names_the_server() {
    let place = Workplace::new();
    let (proxy, asked) = http_proxy(place.port);
    let ask = |exceptions: &str| {
        let variables = [("HTTPS_PROXY", &*format!("http://me:p%40ss@{proxy}")), ("NO_PROXY", exceptions)];
        place.first_request(place.command(STATUS).envs(variables));
        asked.take().pop()
    };
    // This `NO_PROXY` list contains the proxy's address and an empty entry. Neither matches the server.
    let head = ask("localhost,127.0.0.1,").unwrap();
    assert!(head.starts_with(&format!("CONNECT 0.0.0.0:{} ", place.port)), "{head}");
    assert_eq!(header(&head, "proxy-authorization"), Some("Basic bWU6cEBzcw=="));
    assert_eq!(ask("example.com,0.0.0.0/8"), None);
}

#[test]
fn the_proxy_of_the_kubeconfig_is_always_used() {
    let place = Workplace::new();
    for (scheme, (proxy, asked)) in [("http", http_proxy(place.port)), ("socks5", socks_proxy(place.port))] {
        place.configure(|c| c["clusters"][0]["cluster"]["proxy-url"] = json!(format!("{scheme}://{proxy}")));
        place.first_request(place.command(STATUS).env("NO_PROXY", "*"));
        assert!(asked.take()[0].contains(&format!("0.0.0.0:{}", place.port)), "{scheme}");
    }
    place.configure(|config| config["clusters"][0]["cluster"]["proxy-url"] = json!("ftp://127.0.0.1"));
    assert_unreadable(&place, STATUS, "proxy-url in the kubeconfig is not a usable proxy URL");
}

#[test]
fn missing_files_and_empty_values_are_skipped_and_the_first_value_decides() {
    let place = Workplace::new();
    place.write("empty", "");
    place.write("first", "current-context: ''\nusers: [{name: u, user: {token: first}}]");
    let mut command = place.command("status demo --context= --namespace=");
    let head = place.first_request(command.env("KUBECONFIG", "missing::empty:first:config"));
    assert!(head.contains("/namespaces/shop/"), "{head}");
    assert_eq!(header(&head, "authorization"), Some("Bearer first"));
}

#[test]
fn an_empty_variable_means_the_file_in_the_home_folder() {
    let place = Workplace::new();
    place.configure(|c| c["clusters"][0]["cluster"]["certificate-authority"] = json!("../ca.pem"));
    std::fs::create_dir(place.folder.join(".kube")).unwrap();
    std::fs::rename(place.folder.join("config"), place.folder.join(".kube/config")).unwrap();
    assert!(place.first_request(place.command(STATUS).env("KUBECONFIG", "")).contains("/namespaces/shop/"));
}

/// Only the last case, an empty kubeconfig, may fall back to the in-cluster config.
#[test]
fn a_wrong_selection_is_an_error_and_not_another_cluster() {
    let place = Workplace::new();
    assert_unreadable(&place, "status --kubeconfig missing", "missing");
    assert_unreadable(&place, "status --context y", "has no context y");
    assert_unreadable(&place, "status --cluster d", "has no cluster d");
    assert_unreadable(&place, "status --user w", "has no user w");
    assert_unreadable(&place, "status --server localhost", "use https://HOST:PORT");
    place.configure(|config| config["current-context"] = json!("deleted"));
    assert_unreadable(&place, STATUS, "has no context deleted");
    place.configure(|config| config["clusters"][0]["cluster"]["server"] = json!(""));
    assert_unreadable(&place, STATUS, "has no server");
    place.write("config", "clusters: 5");
    assert_unreadable(&place, STATUS, "config: failed to parse");
    place.write("config", "");
    assert_unreadable(&place, STATUS, "no Kubernetes cluster is selected");
}

#[test]
fn options_replace_what_the_kubeconfig_says() {
    let place = Workplace::new();
    let head =
        place.first_request(&mut place.command("--user v status demo --as jane --as-uid 7 --as-group a"));
    let names = ["authorization", "impersonate-user", "impersonate-uid", "impersonate-group"];
    assert_eq!(names.map(|name| header(&head, name)), ["Bearer theirs", "jane", "7", "a"].map(Some));
    let head = place.first_request(&mut place.command("status demo --token given"));
    assert_eq!(header(&head, "authorization"), Some("Bearer given"));
    place.configure(|config| config["current-context"] = json!(""));
    let head = place.first_request(&mut place.command("status demo --cluster c --user v"));
    assert!(head.contains("/namespaces/default/") && head.contains("Bearer theirs"), "{head}");
}

#[test]
fn options_alone_can_name_a_server_whose_certificate_is_verified() {
    let place = Workplace::new();
    place.write("config", "");
    place.write("other.pem", &certificates::Ca::new("other").unwrap().pem);
    let words = |more: &str| format!("status demo -s https://localhost:{} --token t {more}", place.port);
    for trust in ["--certificate-authority ca.pem", "--insecure-skip-tls-verify"] {
        assert!(place.first_request(&mut place.command(&words(trust))).contains("Bearer t"));
    }
    assert_unreadable(&place, &words("--certificate-authority other.pem"), "certificate");
}

#[test]
fn no_credentials_are_sent_without_tls() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let place = Workplace::new();
    let words = format!("status demo --as jane -s http://{}", server.local_addr().unwrap());
    let mut program = place.command(&words).spawn().unwrap();
    let (mut socket, _) = server.accept().unwrap();
    let head = read_head(&mut socket).unwrap();
    program.kill().unwrap();
    program.wait().unwrap();
    assert_eq!((header(&head, "authorization"), header(&head, "impersonate-user")), (None, Some("jane")));
}

#[test]
fn the_user_of_probe_is_one_of_valkey() {
    let place = Workplace::new();
    let (_, text) = outcome(&place.command("probe demo --user v").output().unwrap());
    assert!(text.contains("the spec has no user v"), "{text}");
    assert!(place.requests.take().iter().all(|head| head.contains("Bearer mine")));
}

#[test]
fn completion_asks_the_selected_cluster_for_names() {
    let place = Workplace::new();
    let mut command = place.command("cli --user app -n other d");
    let (_, text) = outcome(&command.arg0("kubectl_complete-valkey").output().unwrap());
    assert_eq!(text, "demo\n:4\n");
    assert!(place.requests.take()[0].contains("/namespaces/other/"));
}

#[test]
fn a_silent_server_ends_the_command_after_the_request_timeout() {
    let place = Workplace::with(|_, mut stream| drop(stream.read(&mut [0])));
    let (code, text) = outcome(&place.command("status demo --request-timeout 300ms").output().unwrap());
    assert!(code == Some(3) && text.contains("no reply within the --request-timeout of 300ms"), "{text}");
}

#[test]
fn a_busy_server_is_asked_again() {
    let was_busy = AtomicBool::new(false);
    let place = Workplace::with(move |head, mut stream| {
        if was_busy.swap(true, Ordering::Relaxed) {
            answer_as_usual(head, &mut stream);
        } else {
            reply(head, &mut stream, 429, &json!({}));
        }
    });
    assert!(place.first_request(&mut place.command(STATUS)).contains("/demo "));
}

/// Configures a credential plugin that prints `status`, replacing `RUN` with its invocation count. It
/// logs its inputs to the file `runs`.
fn use_credential_plugin(place: &Workplace, status: &Value) {
    place.write("runs", "");
    place.write("credential", &json!({ "kind": "ExecCredential", "status": status }).to_string());
    place.install("login", r#"echo "$1 $REGION $KUBERNETES_EXEC_INFO" >> runs; sed "s/\"RUN\"/\"$(grep -c . runs)\"/" credential"#);
    let exec = json!({ "apiVersion": "client.authentication.k8s.io/v1", "command": "login", "args": ["token"],
        "env": [{ "name": "REGION", "value": "north" }], "provideClusterInfo": true });
    set_user(place, json!({ "exec": exec }));
}

fn runs(place: &Workplace) -> Vec<String> {
    std::fs::read_to_string(place.folder.join("runs")).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn a_credential_plugin_runs_once_for_a_token_and_for_a_certificate() {
    let place = Workplace::new();
    let mine = certificate(&place.ca);
    for (status, expected) in [
        (json!({ "token": "RUN", "expirationTimestamp": "2100-01-01T00:00:00Z" }), "Bearer 1"),
        (json!({ "token": "RUN", "expirationTimestamp": null }), "Bearer 1"),
        (json!({ "clientCertificateData": mine.pem, "clientKeyData": mine.key }), "certified"),
    ] {
        use_credential_plugin(&place, &status);
        place.command("check demo").output().unwrap();
        let requests = place.requests.take();
        assert!(requests.len() > 1 && requests.iter().all(|head| head.contains(expected)), "{requests:?}");
        let [told] = &runs(&place)[..] else { panic!("{:?}", runs(&place)) };
        let request: Value = serde_json::from_str(told.strip_prefix("token north ").unwrap()).unwrap();
        assert_eq!(request["spec"]["interactive"], false);
        assert_eq!(request["spec"]["cluster"]["tls-server-name"], "localhost");
    }
}

#[test]
fn a_credential_plugin_runs_again_for_an_expired_token_and_never_beside_a_given_one() {
    let place = Workplace::new();
    use_credential_plugin(&place, &json!({ "token": "RUN", "expirationTimestamp": "2000-01-01T00:00:00Z" }));
    assert!(place.first_request(&mut place.command("status demo --token given")).contains("Bearer given"));
    assert_eq!(runs(&place), [""; 0]);
    assert!(place.first_request(&mut place.command(STATUS)).contains("Bearer 2"));
}

#[test]
fn a_failing_credential_plugin_is_named_with_its_own_words() {
    let place = Workplace::new();
    set_user(&place, json!({ "exec": { "command": "login", "installHint": "ask your administrator" } }));
    assert_unreadable(&place, STATUS, "login cannot be started (ask your administrator)");
    place.install("login", "echo the session has ended >&2; exit 1");
    assert_unreadable(&place, STATUS, "the session has ended\nerror: the credential plugin login failed");
    place.install("login", "echo hello");
    assert_unreadable(&place, STATUS, "did not return an ExecCredential");
}

#[test]
fn an_expired_oidc_token_is_renewed_by_kubectl_or_else_by_the_program() {
    let place = Workplace::with(|head, mut stream| {
        let endpoint = format!("https://{}/token", header(head, "host").unwrap());
        match head.split(' ').nth(1).unwrap() {
            "/.well-known/openid-configuration" => {
                reply(head, &mut stream, 200, &json!({ "token_endpoint": endpoint }));
            }
            "/token" => reply(head, &mut stream, 200, &json!({ "id_token": VALID_ID_TOKEN })),
            _ => answer_as_usual(head, &mut stream),
        }
    });
    let config = json!({ "id-token": EXPIRED_ID_TOKEN, "refresh-token": "r", "client-id": "i", "client-secret": "s",
        "idp-issuer-url": format!("https://localhost:{}", place.port) });
    set_user(&place, json!({ "auth-provider": { "name": "oidc", "config": config } }));
    let requests = || {
        let (code, text) = outcome(&place.command(STATUS).env("SSL_CERT_FILE", "ca.pem").output().unwrap());
        assert_eq!(code, Some(0), "{text}");
        place.requests.take()
    };
    let alone = requests();
    assert!(alone[1].starts_with("POST /token ") && alone[2].contains(VALID_ID_TOKEN), "{alone:?}");
    place.install("kubectl", &format!("sed -i.old s/{EXPIRED_ID_TOKEN}/{VALID_ID_TOKEN}/ config"));
    let with_kubectl = requests();
    assert!(with_kubectl.iter().all(|head| head.contains(VALID_ID_TOKEN)), "{with_kubectl:?}");
}
