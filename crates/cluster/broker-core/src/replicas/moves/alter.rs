//! Starts, redirects and cancels moves between log directories, for AlterReplicaLogDirs.

use std::sync::Arc;
use std::time::Duration;

use chronik_log::{DirKind, DirName, FutureLog};
use chronik_metadata::image::MetadataImage;
use chronik_replica::moves::Move;
use chronik_replica::partition::Partition;
use chronik_types::{ErrorCode, SortedMap, TopicPartition};
use uuid::Uuid;

use crate::replicas::Replicas;

/// How long a request waits for the controller to learn of a move that has just ended.
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(5);

/// The index of the wanted log directory, by partition.
type Wanted = SortedMap<TopicPartition, usize>;

/// Whether the name of the replica's future folder is short enough.
pub fn name_fits(name: &TopicPartition) -> bool {
    DirName::fits(name, DirKind::Future)
}

/// Starts to move each replica to its wanted directory, and returns the errors by partition. For the other partitions
/// the move has durably begun, or is not needed. [`name_fits`] must hold for every partition.
pub async fn alter(replicas: &Arc<Replicas>, wanted: Wanted) -> SortedMap<TopicPartition, ErrorCode> {
    let env = &replicas.cluster.env;

    let began = env.elapsed();
    let wanted = Arc::new(wanted);
    loop {
        let loaded = replicas.cluster.images.next();
        let may_wait = env.elapsed() < began + ASSIGNMENT_WAIT;
        let here = Arc::clone(replicas);
        let wanted = Arc::clone(&wanted);
        let work = move || {
            let image = here.cluster.image();
            let is_early = |(name, to): (&TopicPartition, &usize)| {
                let partition = here.led_partition(&image, &name.topic, name.partition);
                partition.is_ok_and(|partition| is_still_assigned(&here, &image, &partition, *to))
            };
            (!may_wait || !wanted.iter().any(is_early)).then(|| carry_out(&here, &wanted))
        };
        if let Some(errors) = replicas.cluster.run_maintenance(work).await {
            return errors;
        }
        replicas.cluster.wait_for(&loaded, (began + ASSIGNMENT_WAIT).saturating_sub(env.elapsed())).await;
    }
}

/// Whether the metadata still assigns the replica to `dir`, although it has moved away. No future log may be created in
/// `dir` meanwhile, because a restart could mistake it for the complete replica.
fn is_still_assigned(replicas: &Replicas, image: &MetadataImage, partition: &Partition, dir: usize) -> bool {
    let dir = &replicas.dirs[dir].data;
    let topic = image.state.topic(partition.topic_id);
    let registered = topic.and_then(|topic| topic.partition(partition.name.partition));
    !partition.is_in(dir)
        && registered.and_then(|one| one.directory(replicas.cluster.node_id())) == Some(dir.id)
}

/// Creates or cancels the moves that `wanted` calls for, and returns the errors by partition. Blocks.
fn carry_out(replicas: &Replicas, wanted: &Wanted) -> SortedMap<TopicPartition, ErrorCode> {
    // A source or a destination may have failed since it was last used.
    for dir in replicas.broker_dirs().filter(|dir| !dir.data.is_unusable()) {
        dir.data.check(false);
    }
    let _turn = replicas.moves.altering.lock();
    let image = replicas.cluster.image();
    let mut errors = SortedMap::new();
    let mut new: SortedMap<usize, Vec<Arc<Partition>>> = SortedMap::new();
    for (name, &to) in wanted {
        match prepare(replicas, &image, name, to) {
            Ok(None) => {}
            Ok(Some(partition)) => new.entry(to).or_default().push(partition),
            Err(code) => drop(errors.insert(name.clone(), code)),
        }
    }
    for (to, partitions) in new {
        let unique = || Uuid::from_u128(replicas.cluster.env.random());
        let logs: Vec<_> = partitions.iter().map(|one| (one.name.clone(), one.topic_id, unique())).collect();
        let dir = &replicas.dirs[to];
        match FutureLog::create_all(&dir.log_dir, &logs) {
            Ok(futures) => {
                for (partition, future) in partitions.into_iter().zip(futures) {
                    replicas.reconcile.lock().add_move(Move::new(partition, &replicas.dirs, to, future));
                }
            }
            Err(error) => {
                dir.data.failed(&error);
                errors.extend(logs.into_iter().map(|(name, ..)| (name, ErrorCode::KafkaStorageError)));
            }
        }
    }
    errors
}

/// Cancels a move of the replica to another directory than `to`. Returns the partition if it needs a new move.
fn prepare(
    replicas: &Replicas,
    image: &MetadataImage,
    name: &TopicPartition,
    to: usize,
) -> Result<Option<Arc<Partition>>, ErrorCode> {
    let moves = &replicas.moves;
    let dir = &replicas.dirs[to].data;
    if dir.is_offline() {
        return Err(ErrorCode::KafkaStorageError);
    }
    let found = replicas.led_partition(image, &name.topic, name.partition);
    let is_there = found.as_ref().is_ok_and(|partition| partition.is_in(dir));
    if !is_there && replicas.cluster.config.load().log_dirs.is_cordoned(&dir.path) {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    let partition = found.map_err(|code| {
        moves.prefer(name, to);
        if code == ErrorCode::NotLeaderOrFollower { ErrorCode::ReplicaNotAvailable } else { code }
    })?;
    moves.take_preferred(name);
    if partition.dir().is_offline() {
        return Err(ErrorCode::KafkaStorageError);
    }
    if let Some(former) = moves.get((partition.topic_id, name.partition)) {
        if former.to == to {
            return Ok(None);
        }
        moves.remove(&former);
        // Until `discard` returns, the former move may still switch the partition to its directory.
        if let Some(folder) = former.discard(Uuid::from_u128(replicas.cluster.env.random())) {
            tracing::info!(partition = %name, "the move to another log directory is cancelled");
            replicas.reconcile.lock().remove_later(0, former.to, vec![folder]);
        }
        replicas.metrics.log_dir_moves.set(moves.count() as i64);
    }
    if is_still_assigned(replicas, image, &partition, to) {
        return Err(ErrorCode::ReplicaNotAvailable);
    }
    Ok((!partition.is_in(dir)).then_some(partition))
}
