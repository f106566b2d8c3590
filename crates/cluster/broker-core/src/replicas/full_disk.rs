//! Keeps a broker with a full log directory from delaying the others. It at once reports the replicas in that directory
//! as unavailable (`UNAVAILABLE_DIRECTORY`), so they leave the ISR and other brokers take over leadership, including
//! that of coordinators. A partition without another in-sync replica keeps its leader for reads. Once there is space
//! again, the replicas are reassigned to the directory, catch up and rejoin the ISR.

use std::sync::Arc;
use std::time::Duration;

use chronik_log::Journal;
use chronik_log::disk::Mode;
use chronik_runtime::blocking;

use crate::replicas::Replicas;

/// The interval between checks for free space.
const RETRY: Duration = Duration::from_secs(1);
/// Less free space than this counts as none.
const ROOM_BYTES: u64 = 1 << 20;

/// Checks the broker's directories for as long as the node runs.
pub(crate) fn watch(replicas: &Arc<Replicas>) {
    for at in 0..replicas.broker_dirs().count() {
        replicas.cluster.tasks.spawn(watch_one(Arc::clone(replicas), at));
    }
}

async fn watch_one(replicas: Arc<Replicas>, at: usize) {
    let env = &replicas.cluster.env;
    if chronik_types::planted!(KeepFullReplicas) {
        return;
    }
    loop {
        let filled = replicas.dirs[at].data.filled.next();
        if !replicas.dirs[at].data.is_full() {
            filled.over().await;
            continue;
        }
        let here = Arc::clone(&replicas);
        if blocking::run(&**env, move || super::kept::give_up_all(&here, at) && has_room(&here, at)).await {
            replicas.dirs[at].data.note_room();
            continue;
        }
        tracing::warn!(
            dir = %replicas.dirs[at].data.path.display(),
            "disk full: other brokers take over its partitions until there is room"
        );
        replicas.set_dir_unavailable(at, true);
        loop {
            env.sleep(RETRY).await;
            let here = Arc::clone(&replicas);
            if replicas.dirs[at].data.is_offline()
                || blocking::run(&*replicas.cluster.env, move || has_room(&here, at)).await
            {
                replicas.dirs[at].data.note_room();
                replicas.set_dir_unavailable(at, false);
                // This broker may not know the new leaders yet, because the full disk may have blocked its metadata
                // log. For one more session timeout, keep assuming that other brokers may lead these partitions.
                let arrived = env.sleep(Duration::from_millis(replicas.cluster.options.session_timeout_ms));
                let dir = Arc::clone(&replicas.dirs[at].data);
                replicas.cluster.tasks.spawn(async move {
                    arrived.await;
                    dir.end_handover();
                });
                break;
            }
        }
    }
}

/// Tests for space by creating a file, since a disk may have free blocks but no inodes. Blocks on disk I/O.
fn has_room(replicas: &Replicas, at: usize) -> bool {
    let dir = &replicas.dirs[at];
    // Flush the journal first, because replaying it after a crash would need space.
    dir.data.with_journal(Journal::flush);
    let disk = dir.log_dir.files().disk();
    let path = dir.data.path.join("room.tmp");
    let made = disk.open(&path, Mode::Truncate).and_then(|file| file.allocate(ROOM_BYTES));
    let removed = disk.remove_file(&path);
    if made.is_err() || removed.is_err() {
        return false;
    }
    replicas.reserve.fill();
    true
}
