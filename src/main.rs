//! The operator's entry point.

fn main() -> std::process::ExitCode {
    valkey_cluster_operator::process::run()
}
