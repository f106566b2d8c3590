//! Reports a recovery of the quorum that is not finished yet.

use chronik_calls::DescribeRecovery;
use chronik_types::NodeId;

use super::Finding;
use crate::Client;
use crate::text::{counted, joined};

pub(super) fn check(client: &mut Client, broker: NodeId) -> Option<Finding> {
    let recovery = client.ask(Some(broker), "the recovery", &DescribeRecovery {}).ok()??;
    let waiting = counted(recovery.waiting_partitions, "partition");
    if !recovery.missing_brokers.is_empty() {
        let ids = joined(&recovery.missing_brokers, ",");
        return Some(Finding::wrong(
            "recovery",
            format!("the quorum was recovered, and the election of {waiting} waits for these brokers: {ids}"),
            format!("start them; if they are lost, run `chronik cluster review-recovery --without {ids}`"),
        ));
    }
    if recovery.waiting_partitions > 0 {
        let text = format!("the quorum was recovered, and the logs of {waiting} are yet to be compared");
        let remedy = "if this lasts, first fix the log and task problems listed below; an unclean election will \
            not help";
        return Some(Finding::wrong("recovery", text, remedy));
    }
    (!recovery.is_confirmed).then(|| {
        Finding::warning(
            "recovery",
            "the quorum was recovered, so automatic deletion, uploads and balancing are suspended, and disks fill up",
            "check what `chronik cluster review-recovery` lists, and then run it with --confirm",
        )
    })
}
