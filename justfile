# Development commands. Each recipe is a thin wrapper, so you can also run the tools without just.

set positional-arguments

# Optimises the planner and the simulation
optimised := "--config build.incremental=false --config profile.dev.codegen-units=1 --config profile.dev.package.valkey-cluster-core.opt-level=2 --config profile.dev.package.valkey-cluster-operator.opt-level=2 --config profile.dev.package.simulation.opt-level=2 --config profile.dev.package.testkit.opt-level=2"

# List all commands
default:
    @just --list --unsorted

# Start the sandbox, a local Kubernetes cluster with several worker nodes
up *args:
    cargo sandbox up "$@"

# Delete the sandbox
down *args:
    cargo sandbox down "$@"

# Show the status of the sandbox components
status:
    cargo sandbox status

# Run kubectl against the sandbox
kubectl *args:
    cargo sandbox kubectl "$@"

# Create a cluster with 3 shards and 1 replica each, write a key and read it through another node
demo *args:
    cargo sandbox demo "$@"

# Run end-to-end scenarios under a write load (all, unless you name some)
scenario *args:
    cargo sandbox test "$@"

# Run everything that continuous integration runs
ci:
    cargo ci

# Run unit tests and simulations, which need neither Kubernetes nor Valkey
test *args:
    cargo test --workspace "$@"

# Run the optimised random simulation, or replay one run with its log (SEED=… just simulate)
simulate count="2000":
    {{ if env("SEED", "") == "" { "RUNS=" + count } else { "REPLAY=" + env("SEED") } }} cargo test --workspace {{ optimised }} --test simulation random_runs -- --nocapture

# Inject every single fault, and a sample of fault pairs, into small simulated clusters
fault-search pairs="500":
    PAIRS={{ pairs }} cargo test --workspace {{ optimised }} --test simulation fault_search

# Disable one rule or guard at a time and check that a test fails (RUNS=… for more random runs)
mutants:
    cargo test --workspace {{ optimised }} --test simulation mutants -- --ignored --nocapture

# Measure failures and changes with the release build, against baselines (all, unless you name some)
bench-sandbox *args:
    cargo sandbox bench "$@"

# Measure the cost of one plan, and of one observation of 1,500 nodes
bench:
    cargo bench --workspace --profile dev {{ optimised }} --bench planner
    NODES=1500 cargo test --workspace {{ optimised }} --test real_valkey observation_cost -- --nocapture

# Compare backups and restores with `valkey-cli`, and a slow, failing bucket with a perfect one; needs VALKEY_SERVERS, VALKEY_CLI and 8 GB
bench-transfer:
    cargo test --release --package valkey-cluster-transfer --test real_servers benchmark -- --ignored --nocapture --test-threads 1

# Back up to Azurite, fake-gcs-server and MinIO; needs VALKEY_SERVERS, npm, Go, micromamba, curl and openssl
emulators:
    npm install --prefix target/emulators --no-audit --no-fund azurite@3.35.0 @azure/storage-blob@12.27.0
    GOBIN="$PWD/target/emulators" go install github.com/fsouza/fake-gcs-server@v1.56.1
    micromamba create --yes --prefix "$PWD/target/emulators/minio" --channel conda-forge minio-server
    EMULATORS="$PWD/target/emulators" cargo test --workspace --test real_servers by_hand_emulator -- --ignored

# Load every RDB file under a directory and compare the result with what a server loads; needs VALKEY_SERVERS, REDIS_7 and REDIS_8
rdb-files directory:
    RDB_FILES="$(realpath "$1")" cargo test --workspace --test real_servers by_hand_other_files -- --ignored --nocapture

# Update the expected test output; review the diff afterwards
bless *args:
    UPDATE_EXPECTED=1 cargo test --package valkey-cluster-core --package valkey-cluster-operator "$@"
    cargo xtask generate

# Generate the CRD, manifests, alerts, dashboards, reference pages and Helm chart data
crds:
    cargo xtask generate

# Record `kubectl valkey status -w` during an upgrade into docs/pictures, using the `plugin_commands` scenario
recording:
    RECORDING=1 cargo sandbox test plugin_commands

# Check that every supported Kubernetes version accepts the CustomResourceDefinition
validate *args:
    cargo sandbox crd "$@"

# Format the code
fmt:
    cargo fmt --all

# Check formatting, lints and layers, plus licences, sources and workflows if cargo-deny and actionlint are installed
lint:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets --locked -- --deny warnings
    cargo test --quiet --package valkey-cluster-operator --test repository
    if cargo deny --version >/dev/null 2>&1; then cargo deny check bans licenses sources; else echo "cargo-deny is not installed: licences and sources were not checked"; fi
    if actionlint -version >/dev/null 2>&1; then actionlint; else echo "actionlint is not installed: the workflows were not checked"; fi

# Run the operator locally against the current kubeconfig context
run *args:
    cargo run --bin valkey-cluster-operator -- --no-lease --log-format text "$@"

# Write each package's SBOM next to its Cargo.toml, as a release does; needs cargo-cyclonedx
sbom:
    cargo cyclonedx --format json --spec-version 1.5 --target all

# Build the operator image with Docker
image tag="valkey-cluster-operator:dev":
    docker build --tag {{ tag }} .
