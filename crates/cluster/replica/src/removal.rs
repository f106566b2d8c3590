//! Delayed deletion of removed segments' files, so that running reads can finish.

use std::sync::Arc;
use std::time::Duration;

use chronik_log::RemovalJob;
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::tasks::Tasks;

use crate::partition::Partition;

/// Deletes the files of removed segments after `file.delete.delay.ms`, which gives running reads time to finish.
pub fn remove_later(env: &Arc<dyn Env>, tasks: &Arc<Tasks>, partition: &Partition, job: RemovalJob) {
    let delay = partition.settings().topic.file_delete_delay_ms;
    let later = Arc::clone(env);
    let dir = Arc::clone(&partition.dir());
    tasks.spawn(async move {
        later.sleep(Duration::from_millis(delay)).await;
        let remove = move || {
            if let Err(error) = job.run() {
                dir.failed(&error);
            }
        };
        later.block(Urgency::Maintenance, Box::new(remove));
    });
}
