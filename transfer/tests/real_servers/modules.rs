//! Tests that module keys are backed up, restored and imported, or rejected with an error that names
//! the module.

use tempfile::TempDir;
use testkit::valkey::compile_note_module;
use valkey_cluster_core::model::transfer::Consistency::Shard;
use valkey_cluster_core::model::transfer::{Loaded, Task};
use valkey_cluster_transfer::Result;

use crate::support::import::{follow, import_once, source_at};
use crate::support::{
    BackupFolder, Cluster, assert_equal, assert_refused, back_up, call, contents, fill, restore, valkey,
    when_ready,
};

const MISSING_MODULE_ERROR: &str = "keys of the type note-text, which requires a module that the cluster does not \
                          have (only the source has the module note); add it to spec.modules";
const SKIPPED_WARNING: &str = "affected types: Vk-Search (the source has the modules note, search)";

/// The compiled test modules, and the `valkey.conf` lines that load them.
struct Modules {
    /// Loads the `note` module, which adds the `note-text` key type and commands such as `NOTE.SET`.
    note: String,
    /// Loads a stand-in for the `search` module, which has indexes but no keys.
    search: String,
    both: String,
    _folder: TempDir,
}

impl Modules {
    fn compile() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let [note, search] = [("note.so", ""), ("search.so", "--search")].map(|(file, arguments)| {
            let path = folder.path().join(file);
            compile_note_module(&path);
            format!("loadmodule {} {arguments}", path.display())
        });
        Self { both: format!("{note}\n{search}"), note, search, _folder: folder }
    }
}

fn write_notes(cluster: &Cluster, numbers: std::ops::Range<usize>) {
    let mut client = cluster.client();
    for i in numbers {
        client.run(&format!("NOTE.SET note:{i} {}", format!("{i}-").repeat(i * i + 1)));
    }
    client.run("NOTE.SET note:expiring text; PEXPIREAT note:expiring 4102444800000");
}

/// Imports one snapshot. If `meanwhile` is set, also follows the source while it runs, and then cuts over.
fn import_from(source: &Cluster, target: &Cluster, meanwhile: Option<&dyn Fn()>) -> Result<Loaded> {
    let (task, source) = (target.task(), source_at(&source.primaries[0]));
    match meanwhile {
        Some(meanwhile) => follow(&task, &source, |_| meanwhile()),
        None => import_once(&task, &source),
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn restores_module_keys_across_shard_counts() {
    let modules = Modules::compile();
    for (from, to) in [("8.0", "8.1"), ("8.1", "9."), ("9.", "9.")] {
        // The target does not need a module that has no data in the backup.
        let source = Cluster::start(&valkey(from), (2, 1), &modules.both);
        let [source, mut target] = when_ready([source, Cluster::start(&valkey(to), (3, 1), &modules.note)]);
        fill(&source);
        write_notes(&source, 0..100);
        let (folder, expected) = (BackupFolder::new(), contents(&source));
        back_up(&source.task(), &folder.plain(), Shard).unwrap();
        assert_eq!(restore(&target.task(), &folder.plain()).unwrap().warning, None);
        assert_equal(&target, &expected);
        (0..3).for_each(|shard| target.fail_over(shard));
        target.wait_until_ready();
        assert_equal(&target, &expected);
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn restore_fails_early_without_module() {
    let modules = Modules::compile();
    for line in ["8.0", "8.1", "9."] {
        let start = |config: &str| Cluster::start(&valkey(line), (1, 0), config);
        let [source, no_module, other_module] =
            when_ready([start(&modules.note), start(""), start(&modules.search)]);
        write_notes(&source, 0..3);
        let folder = BackupFolder::new();
        back_up(&source.task(), &folder.plain(), Shard).unwrap();
        for target in [no_module, other_module] {
            target.client().run("SET untouched 1");
            let before = contents(&target);
            assert_refused(restore(&target.task(), &folder.plain()), MISSING_MODULE_ERROR);
            assert_equal(&target, &before);
        }
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn warns_about_skipped_indexes() {
    let modules = Modules::compile();
    let start = || Cluster::start(&valkey("9."), (2, 0), &modules.both);
    let [source, target] = when_ready([start(), start()]);
    write_notes(&source, 0..20);
    source.call_all("FT.CREATE products");
    let folder = BackupFolder::new();
    back_up(&source.task(), &folder.plain(), Shard).unwrap();
    let loads: [&dyn Fn() -> Result<Loaded>; 2] =
        [&|| restore(&target.task(), &folder.plain()), &|| import_from(&source, &target, None)];
    for load in loads {
        let warning = load().unwrap().warning.unwrap();
        assert!(warning.ends_with(SKIPPED_WARNING), "{warning}");
        assert_equal(&target, &contents(&source));
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn backup_skips_replica_without_module() {
    let modules = Modules::compile();
    let source = Cluster::start(&valkey("9."), (1, 1), "enable-module-command yes");
    let [source, target] = when_ready([source, Cluster::start(&valkey("9."), (1, 0), &modules.note)]);
    call(&source.primaries[0], modules.note.replace("loadmodule", "MODULE LOAD").trim_end());
    write_notes(&source, 0..20);
    // The replica lacks the module, so it holds only the plain key. It still acknowledges all the writes,
    // so it looks in sync.
    source.client().run("SET plain 1; WAIT 1 0");
    assert!(call(&source.replicas[0], "INFO keyspace").text().contains("keys=1,"));
    let folder = BackupFolder::new();
    back_up(&source.task(), &folder.plain(), Shard).unwrap();
    restore(&target.task(), &folder.plain()).unwrap();
    assert_equal(&target, &contents(&source));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn import_replays_module_commands() {
    let modules = Modules::compile();
    for line in ["8.1", "9."] {
        let source = Cluster::start(&valkey("8.0"), (1, 0), &modules.note);
        let target = Cluster::start(&valkey(line), (2, 0), &format!("import-mode yes\n{}", modules.note));
        let [source, target] = when_ready([source, target]);
        write_notes(&source, 0..50);
        let loaded = import_from(&source, &target, Some(&|| write_notes(&source, 40..90))).unwrap();
        assert_eq!((loaded.keys, loaded.warning), (91, None));
        assert_equal(&target, &contents(&source));
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn import_fails_without_module() {
    let modules = Modules::compile();
    let source = Cluster::start(&valkey("9."), (1, 0), &modules.note);
    let [source, target] = when_ready([source, Cluster::start(&valkey("9."), (1, 0), "import-mode yes")]);
    assert_refused(
        import_from(&source, &target, Some(&|| write_notes(&source, 0..1))),
        "has no command NOTE.SET (spec.modules is missing the module note)",
    );
    assert_refused(import_from(&source, &target, None), &MISSING_MODULE_ERROR.replace("keys of ", ""));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn module_limit_error_names_backup_setting() {
    let (modules, folder) = (Modules::compile(), BackupFolder::new());
    let [cluster] =
        when_ready([Cluster::start(&valkey("9."), (1, 0), &format!("{} --limit-loads", modules.note))]);
    cluster.client().run("NOTE.SET note a-long-text");
    let module_limits = [("note.max-length".to_owned(), "200".to_owned())].into();
    back_up(&Task { module_limits, ..cluster.task() }, &folder.plain(), Shard).unwrap();
    cluster.call_all("CONFIG SET note.max-length 5");
    assert_refused(
        restore(&cluster.task(), &folder.plain()),
        "the backup was taken with note.max-length: 200",
    );
    cluster.call_all("CONFIG SET note.max-length 200");
    assert_eq!(restore(&cluster.task(), &folder.plain()).unwrap().keys, 1);
}
