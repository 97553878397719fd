//! Tests the `exporter` subcommand against mock Valkey nodes.

use clap::Parser as _;

use super::*;
use crate::cli::{Command, Flags};
use crate::valkey::testing::{MockServer, bulk, recorded};

fn flags(node: &str) -> ExporterFlags {
    let arguments =
        ["operator", "exporter", "--redis.addr", node, "--redis.user=_exporter", "--redis.password=p"];
    let Some(Command::Exporter(flags)) = Flags::try_parse_from(arguments).unwrap().command else { panic!() };
    flags
}

async fn metrics(node: &str) -> String {
    let (flags, tls) = (flags(node), None);
    NodePage { flags, tls, scrape_lock: Mutex::new(()) }.metrics().await
}

#[tokio::test]
async fn sends_only_auth_and_info() {
    let (info, cluster) =
        (bulk(&recorded("9.1", "everything-replica")), bulk(&recorded("9.1", "cluster-info-formed")));
    let server = MockServer::start(move |argv| match argv.join(" ").as_str() {
        "AUTH _exporter p" => Some("+OK\r\n".to_owned()),
        "INFO everything" => Some(info.clone()),
        "CLUSTER INFO" => Some(cluster.clone()),
        other => panic!("{other}"),
    })
    .await;
    let text = metrics(&format!("redis://{}", server.addr)).await;
    for line in ["redis_up 1", "redis_exporter_last_scrape_error 0", "redis_cluster_state 1"] {
        assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
    }
    assert!(text.contains("redis_commands_total{cmd=\"ping\"} "), "{text}");
}

#[tokio::test]
async fn reports_auth_and_connection_errors() {
    let server = MockServer::start(|argv| {
        (argv[0] == "AUTH").then(|| "-WRONGPASS invalid username-password pair\r\n".to_owned())
    })
    .await;
    let text = metrics(&server.addr.to_string()).await;
    assert!(
        text.contains("redis_up 0\n") && text.contains("the node refuses the login: WRONGPASS"),
        "{text}"
    );
    let closed_addr = server.addr;
    drop(server);
    // The server's task closes the port once it is polled again.
    while tokio::net::TcpStream::connect(closed_addr).await.is_ok() {
        tokio::task::yield_now().await;
    }
    let text = metrics(&closed_addr.to_string()).await;
    assert!(text.contains("redis_up 0\n") && text.contains("cannot connect"), "{text}");
}

#[tokio::test]
async fn rejects_truncated_and_malformed_replies() {
    let read = async |text: &str| {
        let stream = std::io::Cursor::new(text.as_bytes().to_vec());
        read_text_reply(&mut Socket::new(stream, MAX_REPLY_BYTES)).await
    };
    assert_eq!(read("$3\r\na\nb\r\n").await.unwrap(), "a\nb");
    for invalid in ["", "$9\r\nshort\r\n", "$99999999999\r\n", "$-1\r\n", "*1\r\n", "é\r\n", "-ERR x\r\n"] {
        assert!(read(invalid).await.is_err(), "{invalid:?}");
    }
}
