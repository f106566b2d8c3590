//! Finds the member that sent a heartbeat, and validates its epoch and instance id.
//!
//! A member that sends the wrong epoch is fenced. The exception is its previous epoch, which it sends if the last
//! response was lost.

use chronik_types::{ErrorCode, Name, SortedMap};

use super::{Draft, Member, Owned, Policy, Record};
use crate::group::api::GroupError;

/// The member epoch that a joining member sends.
pub(in crate::group) const JOIN_EPOCH: i32 = 0;
/// The member epoch that a static member sends when it leaves temporarily.
pub(in crate::group) const STATIC_LEAVE_EPOCH: i32 = -2;

/// The fields of a heartbeat that describe the member that sent it.
pub(in crate::group) struct Sender<'a, K> {
    pub(in crate::group) id: &'a Name,
    pub(in crate::group) instance: Option<&'a Name>,
    pub(in crate::group) epoch: i32,
    pub(in crate::group) owned: Owned<'a, K>,
}

impl<P: Policy> Draft<'_, P> {
    /// Looks up the member and validates its epoch. A joining member is new, rejoins under its member id, or replaces
    /// the previous holder of its instance id.
    pub(in crate::group) fn find_member(
        &mut self,
        sender: &Sender<'_, P::Key>,
    ) -> Result<Member<P>, GroupError> {
        let id = sender.id;
        if sender.epoch != JOIN_EPOCH {
            let member = self.known_member(id, sender.instance)?;
            return check_epoch(member, sender).map(|()| member.clone());
        }
        let former =
            sender.instance.and_then(|instance| Some((instance, self.group().static_member(instance)?)));
        let Some((instance, (former, member))) = former else {
            return Ok(self.member(id).unwrap_or_default());
        };
        // A classic member never sends the static leave epoch, so it may be replaced without one. This happens in a
        // rolling upgrade.
        if member.epoch != STATIC_LEAVE_EPOCH && !member.is_classic() {
            let message = format!("Member {former} still uses the instance id {instance}. Stop it first.");
            return Err(GroupError::with_message(ErrorCode::UnreleasedInstanceId, message));
        }
        let former = former.clone();
        let member = member.clone();
        Ok(self.replace_static(&former, id, member))
    }

    /// Returns the member with this id. If `instance` is given, the member must currently hold that instance id.
    pub(in crate::group) fn known_member(
        &self,
        id: &Name,
        instance: Option<&Name>,
    ) -> Result<&Member<P>, GroupError> {
        let unknown = |message| GroupError::with_message(ErrorCode::UnknownMemberId, message);
        let Some(instance) = instance else {
            let member = self.group().member(id);
            return member.ok_or_else(|| unknown(format!("Group {} has no member {id}.", self.name)));
        };
        match self.group().static_member(instance) {
            None => Err(unknown(format!("No member has the instance id {instance}."))),
            Some((holder, member)) if holder == id => Ok(member),
            Some((holder, _)) => {
                let message = format!("Member {holder} has taken over the instance id {instance}.");
                Err(GroupError::with_message(ErrorCode::FencedInstanceId, message))
            }
        }
    }

    /// Moves a static member and its partitions from the `former` member id to `id`. The epoch is reset to the join
    /// epoch, so that the member is reconciled with the target again.
    pub(in crate::group) fn replace_static(
        &mut self,
        former: &Name,
        id: &Name,
        mut member: Member<P>,
    ) -> Member<P> {
        let target = self.group().target_of(former).cloned().unwrap_or_default();
        self.remove(former);
        (member.epoch, member.previous_epoch) = (JOIN_EPOCH, JOIN_EPOCH);
        self.set(Record::Member(id.clone(), Some(member.metadata.clone())));
        self.set(Record::Target(id.clone(), Some(target)));
        self.set_current(id, &member);
        member
    }
}

/// Accepts the member's current epoch. Also accepts its previous epoch if all partitions that it reports owning are
/// still assigned to it (Kafka's `throwIfConsumerGroupMemberEpochIsInvalid`).
fn check_epoch<P: Policy>(member: &Member<P>, sender: &Sender<'_, P::Key>) -> Result<(), GroupError> {
    let epoch = sender.epoch;
    let is_behind = epoch == member.previous_epoch && has_revoked(sender.owned, member);
    if epoch == member.epoch || (epoch < member.epoch && is_behind) {
        return Ok(());
    }
    let message = format!(
        "The member is at epoch {}, not {epoch}. Release its whole assignment, and join again.",
        member.epoch
    );
    Err(GroupError::with_message(ErrorCode::FencedMemberEpoch, message))
}

fn has_revoked<P: Policy>(owned: Owned<'_, P::Key>, member: &Member<P>) -> bool {
    // A streams member that has missed the response that promoted its standby task still reports the task as a standby.
    let promoted: SortedMap<_, _> =
        member.assigned.iter().filter_map(|(key, of)| Some((P::lesser_role(key)?, of))).collect();
    owned.is_some_and(|owned| {
        owned.iter().all(|(key, partitions)| {
            let held = [member.assigned.get(key), promoted.get(key).copied()];
            partitions.iter().all(|partition| held.iter().flatten().any(|of| of.contains_key(partition)))
        })
    })
}
