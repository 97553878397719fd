//! Measures the memory and CPU usage of monitor connections to 200 clusters of 6 nodes each, over real
//! sockets.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::time::sleep;
use valkey_cluster_operator::valkey::{ConnectOptions, HealthMonitors, MonitorSettings};

const CLUSTERS: usize = 200;
const NODES: usize = 6;
/// How long CPU usage is measured.
const MEASUREMENT_TIME: Duration = Duration::from_secs(10);
/// Maximum bytes of memory per connection.
const MAX_BYTES_PER_CONNECTION: u64 = 256 * 1024;
/// Maximum fraction of a core for all connections, in an unoptimised build.
const MAX_CPU_SHARE: f64 = 0.5;
/// Environment variable that selects a subprocess's role: serving the mock nodes, or opening the
/// connections and measuring itself. Separate processes keep other tests out of the measurement.
const ROLE_ENV: &str = "MONITOR_CONNECTIONS_PART";

#[tokio::test]
#[ignore = "takes half a minute"]
async fn links_of_two_hundred_clusters() {
    match std::env::var(ROLE_ENV).as_deref() {
        Ok("nodes") => return serve_mock_nodes().await,
        Ok(_) => return measure().await,
        Err(_) => {}
    }
    let _serial = crate::SERIAL.lock().await;
    let output = process("connections").output().await.unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    println!("{}", text.lines().find(|line| line.contains(" links: ")).unwrap());
}

/// Returns a command that reruns this test in a subprocess with the given role.
fn process(role: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--ignored", "--nocapture", "--exact", "monitor_connections::links_of_two_hundred_clusters"])
        .env(ROLE_ENV, role)
        .kill_on_drop(true);
    command
}

/// Connects to all nodes and checks this process's memory and CPU usage.
async fn measure() {
    let mut nodes = process("nodes").stdout(Stdio::piped()).spawn().unwrap();
    let mut node_messages = BufReader::new(nodes.stdout.take().unwrap()).lines();
    let addr: SocketAddr = loop {
        let line = node_messages.next_line().await.unwrap().expect("the mock nodes should be running");
        if let Some(addr) = line.split("listening on ").nth(1) {
            break addr.trim().parse().unwrap();
        }
    };
    let (events, mut receiver) = mpsc::unbounded_channel();
    let monitors = HealthMonitors::new(MonitorSettings::default(), events);
    let memory_before = resident_bytes();
    let targets: Vec<(usize, SocketAddr)> = (0..NODES).map(|n| (n, addr)).collect();
    for cluster in 0..CLUSTERS {
        monitors.set_members(&cluster, &targets, &ConnectOptions::default());
    }
    for _ in 0..600 {
        if monitors.counts().up == CLUSTERS * NODES {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(monitors.counts().up, CLUSTERS * NODES, "not all links came up");
    while receiver.try_recv().is_ok() {}
    let (used_bytes, cpu_before) = (resident_bytes().saturating_sub(memory_before), cpu_time());
    sleep(MEASUREMENT_TIME).await;
    let cpu_share = (cpu_time() - cpu_before) / MEASUREMENT_TIME.as_secs_f64();
    let per_connection = used_bytes / (CLUSTERS * NODES) as u64;
    println!(
        "{} links: {} MiB of memory ({} KiB each), {:.1} % of a core",
        CLUSTERS * NODES,
        used_bytes >> 20,
        per_connection >> 10,
        cpu_share * 100.0
    );
    assert_eq!(monitors.counts().up, CLUSTERS * NODES, "links were lost during the measurement");
    assert!(receiver.try_recv().is_err(), "a stable connection should emit no events");
    assert!(per_connection < MAX_BYTES_PER_CONNECTION, "{per_connection} bytes per connection");
    assert!(cpu_share < MAX_CPU_SHARE, "{cpu_share} of a core");
}

/// Replies to all commands that a monitor connection sends.
async fn serve_mock_nodes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    println!("listening on {}", listener.local_addr().unwrap());
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        tokio::spawn(serve_connection(stream));
    }
}

async fn serve_connection(stream: TcpStream) {
    let (read, mut write) = stream.into_split();
    let mut read = BufReader::new(read);
    loop {
        let mut line = String::new();
        if read.read_line(&mut line).await.unwrap_or(0) == 0 {
            return;
        }
        let mut args: Vec<String> = Vec::new();
        match line.trim().strip_prefix('*') {
            None => args.extend(line.split_whitespace().map(str::to_owned)),
            Some(count) => {
                for _ in 0..count.parse().unwrap() {
                    let mut length = String::new();
                    read.read_line(&mut length).await.unwrap();
                    let mut bytes = vec![0; length.trim()[1..].parse::<usize>().unwrap() + 2];
                    read.read_exact(&mut bytes).await.unwrap();
                    args.push(String::from_utf8(bytes).unwrap().trim().to_owned());
                }
            }
        }
        let reply = match args.first().map(|w| w.to_ascii_uppercase()).as_deref() {
            Some("HELLO") => "*2\r\n$5\r\nproto\r\n:2\r\n",
            Some("CLIENT") => ":7\r\n",
            Some("INFO") => "$32\r\n# Server\r\nvalkey_version:9.1.2\r\n\r\n",
            _ => "+PONG\r\n",
        };
        if write.write_all(reply.as_bytes()).await.is_err() {
            return;
        }
    }
}

/// Returns the resident memory of this process in bytes.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|l| l.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
}

/// Returns this process's user and system CPU time, in seconds.
fn cpu_time() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    let ticks = |index: usize| fields[index].parse::<f64>().unwrap();
    // `utime` and `stime`, at 100 ticks per second.
    (ticks(11) + ticks(12)) / 100.0
}
