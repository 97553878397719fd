//! Tests backups against the Azure Blob Storage and Google Cloud Storage emulators, and against `MinIO`. `just
//! emulators` installs them and runs these tests.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use valkey_cluster_core::model::transfer::Consistency::Shard;
use valkey_cluster_core::model::transfer::{AzureContainer, GcsBucket, Place, Retention, secret_keys};
use valkey_cluster_core::resources::pod::transfer::folders;
use valkey_cluster_transfer::archive::Archive;

use crate::buckets::assert_usable;
use crate::journal::damage::write_segments;
use crate::support::bucket::{BUCKET, SECRET_KEY, read_request, s3_bucket, s3_storage, storage_in};
use crate::support::journal::{JournalPod, now, rewind, with_journal};
use crate::support::{
    Cluster, PodMounts, assert_equal, assert_refused, back_up, back_up_retaining, contents, fill, fill_large,
    restore, valkey, wait_until, when_ready,
};

/// Creates the container, and prints a shared access signature for it.
const PREPARE_CONTAINER: &str = "
const {BlobServiceClient, StorageSharedKeyCredential, ContainerSASPermissions} = require('@azure/storage-blob');
const [url, key, name] = process.argv.slice(1);
const container = new BlobServiceClient(url, new StorageSharedKeyCredential('account', key)).getContainerClient(name);
const terms = {permissions: ContainerSASPermissions.parse('rwdl'), expiresOn: new Date(Date.now() + 3600e3)};
container.create().then(() => container.generateSasUrl(terms)).then(url => console.log(url.split('?')[1]));";

/// Creates a versioned bucket whose objects nobody can delete for a day. Takes the bucket's URL and `KEY:SECRET`.
const PREPARE_LOCKED_BUCKET: &str = r#"
url=$1 login=$2
put() { curl -fsS --noproxy '*' --retry 20 --retry-all-errors --retry-delay 1 -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -u "$login" -H x-amz-content-sha256:UNSIGNED-PAYLOAD "$@"; }
lock='<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>'
put -H x-amz-bucket-object-lock-enabled:true "$url"
put -H "Content-MD5:$(printf %s "$lock" | openssl md5 -binary | base64)" --data-binary "$lock" "$url?object-lock=""#;

struct Emulator(Child);

impl Emulator {
    /// Starts a binary from the `EMULATORS` directory on a free port, and returns it with its URL.
    fn start(program: &str, prepare: impl FnOnce(&mut Command, u16) -> &mut Command) -> (Self, String) {
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut command = Command::new(format!("{}/{program}", emulators_dir()));
        let child = prepare(&mut command, address.port()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let emulator = Self(child.unwrap());
        wait_until("the emulator listens", || TcpStream::connect(address).is_ok());
        (emulator, format!("http://{address}"))
    }
}

impl Drop for Emulator {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// Starts a proxy for fake-gcs-server and returns its URL. The emulator only accepts XML API uploads
/// with a signed URL, and omits the `ETag` from its response. The proxy adds both and changes nothing
/// else.
fn relay_to(emulator: &str) -> String {
    let (listener, host) = (TcpListener::bind("127.0.0.1:0").unwrap(), emulator.replace("http://", ""));
    let url = format!("http://{}", listener.local_addr().unwrap());
    let forward = move |client: TcpStream| -> io::Result<u64> {
        let mut client = BufReader::new(client);
        let (mut request, body) = read_request(&mut client)?;
        if request.method == "PUT" {
            request.url.set_query(Some("X-Goog-Algorithm=GOOG4-RSA-SHA256"));
        }
        request
            .headers
            .extend([("host", &*host), ("connection", "close")].map(|(k, v)| (k.to_owned(), v.to_owned())));
        let mut server = TcpStream::connect(&host)?;
        write!(
            server,
            "{} {}?{} HTTP/1.1\r\n",
            request.method,
            request.url.path(),
            request.url.query().unwrap_or("")
        )?;
        for (name, value) in &request.headers {
            write!(server, "{name}: {value}\r\n")?;
        }
        server.write_all(&[b"\r\n", &body[..]].concat())?;
        let (mut server, mut status) = (BufReader::new(server), String::new());
        server.read_line(&mut status)?;
        let tag = if request.method == "PUT" { "ETag: \"0\"\r\n" } else { "" };
        write!(client.get_mut(), "{status}{tag}")?;
        io::copy(&mut server, client.get_mut())
    };
    std::thread::spawn(move || listener.incoming().flatten().for_each(|client| drop(forward(client))));
    url
}

fn emulators_dir() -> String {
    std::env::var("EMULATORS").expect("EMULATORS should be set by `just emulators`")
}

fn run_for_stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Takes three backups, so that one expires, and restores the newest.
fn assert_round_trip(archive: &Archive) {
    assert_usable(archive);
    let [source, target] = when_ready([2, 1].map(|shards| Cluster::start(&valkey("9."), (shards, 0), "")));
    fill(&source);
    fill_large(&source);
    // The number of backups that each report should list. Only two are kept.
    for listed in [1, 2, 2] {
        source.wait_for_forks();
        let report = back_up(&source.task(), archive, Shard).unwrap();
        assert_eq!((report.recent.len(), report.warning, report.findings), (listed, None, Vec::new()));
    }
    assert_eq!(archive.storage.list("").unwrap().folders.len(), 2);
    restore(&target.task(), archive).unwrap();
    assert_equal(&target, &contents(&source));
}

#[test]
#[ignore = "needs VALKEY_SERVERS and EMULATORS"]
fn by_hand_emulator_azure() {
    let key = "YSBrZXkgb2YgdGhlc2UgdGVzdHM=";
    let (_azurite, url) = Emulator::start("node_modules/.bin/azurite-blob", |command, port| {
        command.env("AZURITE_ACCOUNTS", format!("account:{key}"));
        command.args(["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--silent"]);
        command.args(["--blobHost", "127.0.0.1", "--blobPort", &port.to_string()])
    });
    let endpoint = format!("{url}/account");
    let open = |container: &str, entry, value: &str| {
        let (account, name, secret) = ("account".to_owned(), container.to_owned(), Some("key".to_owned()));
        let place =
            AzureContainer { account, name, endpoint: Some(endpoint.clone()), secret, ca_secret: None };
        let pod = PodMounts::new().with_default_memory().with_file(folders::LOGIN, entry, value);
        pod.open(&storage_in(Place::Azure(place))).unwrap()
    };
    let prepare = |container| {
        run_for_stdout(Command::new("node").current_dir(emulators_dir()).args([
            "-e",
            PREPARE_CONTAINER,
            &endpoint,
            key,
            container,
        ]))
    };
    assert_refused(
        open(BUCKET, secret_keys::AZURE_KEY, key).storage.list("").map(|listing| listing.folders),
        "create the bucket or container",
    );
    prepare(BUCKET);
    assert_refused(
        open(BUCKET, secret_keys::AZURE_KEY, "d3Jvbmc=").storage.list("").map(|listing| listing.folders),
        "403 Forbidden",
    );
    assert_round_trip(&open(BUCKET, secret_keys::AZURE_KEY, key));
    assert_round_trip(&open("signed", secret_keys::AZURE_SAS, &prepare("signed")));
}

#[test]
#[ignore = "needs VALKEY_SERVERS and EMULATORS"]
fn by_hand_emulator_gcs() {
    let data = tempfile::tempdir().unwrap();
    std::fs::create_dir(data.path().join(BUCKET)).unwrap();
    let (_server, url) = Emulator::start("fake-gcs-server", |command, port| {
        command.args([
            "-scheme",
            "http",
            "-backend",
            "memory",
            "-host",
            "127.0.0.1",
            "-port",
            &port.to_string(),
        ]);
        command.args(["-public-host", &format!("127.0.0.1:{port}"), "-data"]).arg(data.path())
    });
    // The client signs its own token with this key, so it does not contact a token service.
    let private_key = run_for_stdout(Command::new("openssl").args(["genpkey", "-algorithm", "RSA"]));
    let key = serde_json::json!({ "private_key": private_key, "private_key_id": "id", "client_email": "me@example.com" });
    let place = GcsBucket {
        name: BUCKET.to_owned(),
        endpoint: Some(relay_to(&url)),
        secret: Some("key".to_owned()),
        ca_secret: None,
    };
    let pod = PodMounts::new().with_default_memory().with_file(
        folders::LOGIN,
        secret_keys::GCS_KEY_FILE,
        &key.to_string(),
    );
    assert_round_trip(&pod.open(&storage_in(Place::Gcs(place))).unwrap());
}

#[test]
#[ignore = "needs VALKEY_SERVERS and EMULATORS"]
fn by_hand_emulator_minio_with_object_lock() {
    let data = tempfile::tempdir().unwrap();
    let (_server, url) = Emulator::start("minio/bin/minio", |command, port| {
        command.envs([("MINIO_ROOT_USER", "tester"), ("MINIO_ROOT_PASSWORD", SECRET_KEY)]);
        command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        command.args(["server", "--address", &format!("127.0.0.1:{port}")]).arg(data.path())
    });
    let arguments =
        ["-ec", PREPARE_LOCKED_BUCKET, "sh", &format!("{url}/{BUCKET}"), &format!("tester:{SECRET_KEY}")];
    run_for_stdout(Command::new("sh").args(arguments));
    let pod =
        PodMounts::new().with_default_memory().with_file(folders::LOGIN, secret_keys::S3_KEY_ID, "tester");
    let pod = pod.with_file(folders::LOGIN, secret_keys::S3_SECRET, SECRET_KEY);
    let open = || pod.open(&s3_storage(s3_bucket(&url))).unwrap();
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    fill(&cluster);
    let (journal, archive) = (JournalPod::with_base_backup(&cluster, open()), open());
    for _ in 0..3 {
        write_segments(&cluster, 510);
        cluster.wait_for_forks();
        let report =
            back_up_retaining(&with_journal(cluster.task()), &archive, (&Retention::new(1, 0), Shard))
                .unwrap();
        assert_eq!((report.recent.len(), report.warning, report.findings), (1, None, Vec::new()));
    }
    write_segments(&cluster, 510);
    let (time, expected) = (now(), contents(&cluster));
    journal.wait_until_stored();
    cluster.call_all("FLUSHALL");
    journal.wait_until_stored();
    let run = format!("journal/0123abcd/{}", journal.report().last_segment.unwrap().run);
    drop(journal);
    let merged = archive.storage.list(&format!("{run}/merged")).unwrap().files;
    assert!(merged.first().is_some_and(|oldest| oldest.as_str() > "0000001000"), "{merged:?}");
    assert_eq!(archive.storage.list(&format!("{run}/00000000")).unwrap().files, [""; 0]);
    assert_eq!(archive.storage.list("").unwrap().files, ["emptied-0123abcd.json"]);
    rewind(&cluster, &archive, time);
    assert_equal(&cluster, &expected);
}
