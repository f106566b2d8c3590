//! `chronik log`: works on the files of a data directory, without a broker.

use chronik_commands::log_dump;

use crate::replay;

chronik_commands::subcommands! {
    /// Print and check the content of segments, indexes, snapshots and checkpoints
    Dump(log_dump::Arguments) => log_dump::run,
    /// Replay the journal of a crashed node into its logs, so that Apache Kafka can start on its directories
    Replay(chronik_config_loader::Arguments) => replay::run,
}
