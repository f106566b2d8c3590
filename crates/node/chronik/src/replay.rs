//! `chronik log replay`: replays a crashed node's journals into its logs, so that Apache Kafka can use the directories.
//!
//! `chronik start` does the same. Incomplete batches at the end of a log are left in place, since both brokers can
//! recover from those.

use anyhow::{Result, ensure};
use chronik_admin::text::counted;
use chronik_broker::storage;
use chronik_commands::Printer;
use chronik_config_loader as loader;
use chronik_log::Files;
use chronik_log::disk::real::RealDisk;
use indicatif::HumanBytes;
use serde_json::json;

pub fn run(configuration: &loader::Arguments, printer: &mut Printer) -> Result<()> {
    let files = Files::new(RealDisk::shared(), 16);
    let mut documents = Vec::new();
    let mut damage = Vec::new();
    for path in storage::directories(&loader::load_as_owner(configuration)?.node) {
        let dir = path.display();
        let is_formatted = path.join("meta.properties").try_exists()?;
        ensure!(is_formatted, "{dir} is not a log directory: name the node's configuration with --config");
        let locked = storage::lock(&files, &path)?;
        let replayed = locked.replay_journal()?.unwrap_or_default();
        if replayed.damage.is_empty() && replayed.torn_writes.is_empty() {
            locked.bounds().forget_all()?;
        }
        let bytes = HumanBytes(replayed.bytes);
        let logs = counted(replayed.logs, "log");
        printer.line(format!("{dir}: {bytes} replayed into {logs}; no journal is left"))?;
        documents.push(json!({ "directory": path, "logs": replayed.logs, "bytes": replayed.bytes, "damage": replayed.damage }));
        damage.extend(replayed.damage);
    }
    printer.document(&json!(documents))?;
    ensure!(
        damage.is_empty(),
        "{}. The rest was replayed. After a power failure, the last records of some logs may be missing: start the other \
         replicas first, and check the disk",
        damage.join("; ")
    );
    Ok(())
}
