//! Selects the proxy for API server connections. Used by the plugin and by an operator running outside
//! Kubernetes.
//!
//! This follows the same rules as kubectl (`golang.org/x/net/http/httpproxy`). The libraries fall
//! short: kube 5.0 matches `NO_PROXY` against the proxy instead of the server, and hyper-util's matcher
//! supports neither ports nor `*.example.com`.

use std::net::IpAddr;

use http::Uri;
use ipnet::IpNet;

/// The default SOCKS port (RFC 1928).
const SOCKS_PORT: u16 = 1080;

/// An invalid proxy URL. Holds the setting's name rather than its value, which may contain a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not a usable proxy URL: use http://[USER:PASSWORD@]HOST:PORT or socks5://HOST:PORT")]
pub struct UnusableProxy(&'static str);

/// Returns the proxy for a server, or `None` for a direct connection. `proxy_url` comes from the
/// kubeconfig and always takes precedence. `env_var` looks up environment variables.
///
/// # Errors
/// If the selected proxy is not a valid URL or has an unknown scheme.
pub fn proxy_for(
    server: &Uri,
    proxy_url: Option<&str>,
    env_var: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, UnusableProxy> {
    if let Some(url) = proxy_url.filter(|url| !url.is_empty()) {
        return parse_proxy(url).map(Some).ok_or(UnusableProxy("proxy-url in the kubeconfig"));
    }
    let env_in_either_case = |name: &str| {
        [name, &name.to_lowercase()].into_iter().filter_map(&env_var).find(|value| !value.is_empty())
    };
    let (name, default_port) =
        if server.scheme_str() == Some("https") { ("HTTPS_PROXY", 443) } else { ("HTTP_PROXY", 80) };
    let host = without_brackets(server.host().unwrap_or_default()).to_lowercase();
    let port = server.port_u16().unwrap_or(default_port);
    let no_proxy = env_in_either_case("NO_PROXY").unwrap_or_default().to_lowercase();
    let is_direct = host == "localhost"
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        || no_proxy.split(',').any(|entry| matches_no_proxy(entry.trim(), &host, port));
    let url = env_in_either_case(name).filter(|_| !is_direct);
    url.map(|url| parse_proxy(&url).ok_or(UnusableProxy(name))).transpose()
}

/// Whether a `NO_PROXY` entry matches the server. Malformed entries match nothing.
fn matches_no_proxy(entry: &str, host: &str, port: u16) -> bool {
    let (name, only_port) = match entry.rsplit_once(':') {
        // The last colon in an unbracketed IPv6 address does not start a port.
        Some((name, port)) if name.ends_with(']') || !name.contains(':') => (name, Some(port)),
        _ => (entry, None),
    };
    let name = without_brackets(name);
    let host_matches = match host.parse::<IpAddr>() {
        Ok(ip) => name.parse() == Ok(ip) || name.parse().is_ok_and(|net: IpNet| net.contains(&ip)),
        Err(_) => match name.strip_prefix("*.").or_else(|| name.strip_prefix('.')) {
            Some(domain) => host.ends_with(&format!(".{domain}")),
            None => !name.is_empty() && (host == name || host.ends_with(&format!(".{name}"))),
        },
    };
    entry == "*" || (host_matches && only_port.is_none_or(|only| only.parse() == Ok(port)))
}

fn without_brackets(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Parses a proxy URL into the form that kube accepts. kube does not support SOCKS authentication, and
/// always lets a SOCKS proxy resolve hostnames, as with `socks5h`.
fn parse_proxy(text: &str) -> Option<Uri> {
    let (scheme, address) = text.split_once("://").unwrap_or(("http", text));
    let url: Uri = format!("{scheme}://{address}").parse().ok()?;
    match url.scheme_str()? {
        "http" | "https" => Some(url),
        "socks5" | "socks5h" if !address.contains('@') => {
            format!("socks5://{}:{}", url.host()?, url.port_u16().unwrap_or(SOCKS_PORT)).parse().ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected_proxy(
        server: &str,
        proxy_url: &str,
        variables: &[(&str, &str)],
    ) -> Result<String, UnusableProxy> {
        let variable = |name: &str| Some(variables.iter().find(|(n, _)| *n == name)?.1.to_owned());
        let proxy = proxy_for(&server.parse().unwrap(), Some(proxy_url), variable)?;
        Ok(proxy.map_or_else(|| "direct".to_owned(), |url| url.to_string()))
    }

    #[test]
    fn no_proxy_matches_server() {
        for (server, no_proxy, is_direct) in [
            ("api.example.com", "", false),
            ("api.example.com", "proxy,127.0.0.1", false),
            ("api.example.com", "a,, API.example.com ,", true),
            ("api.example.com", "example.com", true),
            ("api.example.com", "ample.com", false),
            ("api.example.com", ".example.com", true),
            ("api.example.com", "*.example.com", true),
            ("example.com", ".example.com", false),
            ("example.com", "example.com:443", true),
            ("example.com:6443", "example.com:443", false),
            ("10.1.2.3:6443", "*", true),
            ("10.1.2.3:6443", "10.0.0.0/8", true),
            ("10.1.2.3:6443", "10.0.0.0/16,2.3", false),
            ("10.1.2.3:6443", "10.1.2.3:6443", true),
            ("[fd00::1]:6443", "fd00::1", true),
            ("[fd00::1]:6443", "fd00::/8", true),
            ("[fd00::1]:6443", "[fd00::1]:6443", true),
            ("localhost:6443", "", true),
            ("127.0.0.2:6443", "", true),
            ("[::1]:6443", "", true),
        ] {
            let variables = [("HTTPS_PROXY", "proxy:3128"), ("no_proxy", no_proxy)];
            let expected = if is_direct { "direct" } else { "http://proxy:3128/" };
            let selected = selected_proxy(&format!("https://{server}"), "", &variables).unwrap();
            assert_eq!(selected, expected, "{server} with {no_proxy}");
        }
    }

    #[test]
    fn selects_proxy_by_kubeconfig_then_scheme() {
        let variables = [("HTTPS_PROXY", ""), ("https_proxy", "http://u:p@tls:1"), ("ALL_PROXY", "all:1")];
        assert_eq!(selected_proxy("https://api", "", &variables).unwrap(), "http://u:p@tls:1/");
        assert_eq!(selected_proxy("http://api", "", &variables).unwrap(), "direct");
        assert_eq!(
            selected_proxy("http://api", "", &[("HTTP_PROXY", "plain:1")]).unwrap(),
            "http://plain:1/"
        );
        let from_kubeconfig = selected_proxy("https://localhost", "socks5h://jump", &[("NO_PROXY", "*")]);
        assert_eq!(from_kubeconfig.unwrap(), "socks5://jump:1080/");
    }

    #[test]
    fn invalid_proxy_fails_only_when_used() {
        for url in ["ftp://proxy", "socks5://user:secret@proxy", "two words"] {
            assert_eq!(
                selected_proxy("https://api", "", &[("HTTPS_PROXY", url)]),
                Err(UnusableProxy("HTTPS_PROXY"))
            );
            assert_eq!(selected_proxy("https://localhost", "", &[("HTTPS_PROXY", url)]).unwrap(), "direct");
        }
    }
}
