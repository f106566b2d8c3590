//! Reconciles a member with its target assignment (`CurrentAssignmentBuilder`). The member first revokes the partitions
//! that it must give up. It gets new partitions only after it has confirmed the revocation, and only those that no
//! other member owns. So no exclusive partition ever has two owners.

use chronik_types::{Name, PartitionIndex};

use super::{Epochs, Group, Member, MemberState, Partitions, Policy};

/// The partitions that a member reports owning; `None` if the heartbeat omits them.
pub(in crate::group) type Owned<'a, K> = Option<&'a Partitions<K>>;

/// A predicate on a member and an assignment key, such as a topic id.
type KeyPredicate<'a, P> = &'a dyn Fn(&Group<P>, &Member<P>, &<P as Policy>::Key) -> bool;
/// A predicate on a member and one partition.
type PartitionPredicate<'a, P> =
    &'a dyn Fn(&Group<P>, &Member<P>, &<P as Policy>::Key, PartitionIndex) -> bool;

/// The inputs for reconciling one member that depend on the heartbeat and on the kind of group.
pub(in crate::group) struct ReconcileInput<'a, P: Policy> {
    /// The partitions that the member reports owning.
    pub(in crate::group) owned: Owned<'a, P::Key>,
    /// Whether the member's subscription changed in this heartbeat.
    pub(in crate::group) resubscribed: bool,
    /// Whether the member still subscribes to the key. An outdated target may contain other keys, which are skipped.
    pub(in crate::group) is_subscribed: KeyPredicate<'a, P>,
    /// Whether the member must wait for a partition even though no other member owns it exclusively.
    pub(in crate::group) must_wait: PartitionPredicate<'a, P>,
}

/// Returns the member's next state, which is unchanged if there is nothing to reconcile.
pub(super) fn reconcile<P: Policy>(
    group: &Group<P>,
    id: &Name,
    input: &ReconcileInput<'_, P>,
    has_owner: &dyn Fn(&P::Key, PartitionIndex) -> bool,
) -> Member<P> {
    let member = &*group.members[id];
    let stays = match member.state {
        MemberState::Stable => member.epoch == group.target_epoch,
        MemberState::UnrevokedPartitions => {
            let may_keep = |key: &_, at| member.assigned.get(key).is_some_and(|of| of.contains_key(&at));
            owns_any::<P>(input.owned, &member.pending_revocation, may_keep)
        }
        MemberState::UnreleasedPartitions | MemberState::Unknown => false,
    };
    match (stays, input.resubscribed) {
        (false, _) => next(group, id, input, has_owner),
        (true, true) => without_unsubscribed(group, member, input),
        (true, false) => member.clone(),
    }
}

/// Whether the member reports owning any of these partitions. Without a report, assume that it does.
///
/// A streams member that has missed the response that promoted its standby task still reports the task as a standby.
/// That counts as owning the task, unless `may_keep` says that the member may keep it as a standby.
fn owns_any<P: Policy>(
    owned: Owned<'_, P::Key>,
    partitions: &Epochs<P::Key>,
    may_keep: impl Fn(&P::Key, PartitionIndex) -> bool,
) -> bool {
    let Some(owned) = owned else { return true };
    partitions.iter().any(|(key, of)| {
        let reported = |key: &P::Key| owned.get(key).into_iter().flatten().filter(|at| of.contains_key(at));
        reported(key).next().is_some()
            || P::lesser_role(key).is_some_and(|lesser| reported(&lesser).any(|at| !may_keep(&lesser, *at)))
    })
}

fn next<P: Policy>(
    group: &Group<P>,
    id: &Name,
    input: &ReconcileInput<'_, P>,
    has_owner: &dyn Fn(&P::Key, PartitionIndex) -> bool,
) -> Member<P> {
    let member = &*group.members[id];
    let mut revoked = member.assigned.clone();
    let mut kept = Epochs::new();
    let mut missing = Vec::new();
    let target = group.target_of(id).into_iter().flatten();
    for (key, partitions) in target.filter(|(key, _)| (input.is_subscribed)(group, member, key)) {
        for partition in partitions {
            match revoked.get_mut(key).and_then(|of| of.remove(partition)) {
                Some(since) => _ = kept.entry(key.clone()).or_default().insert(*partition, since),
                None => missing.push((key, *partition)),
            }
        }
    }
    for (key, partition) in &missing {
        if let Some(lesser) = P::lesser_role(key)
            && let Some(since) = revoked.get_mut(&lesser).and_then(|of| of.remove(partition))
        {
            kept.entry(lesser).or_default().insert(*partition, since);
        }
    }
    revoked.retain(|_, partitions| !partitions.is_empty());
    let mut updated = member.clone();
    let wanted = |key: &P::Key| group.target_of(id).and_then(|target| target.get(key)).into_iter().flatten();
    if !revoked.is_empty() && owns_any::<P>(input.owned, &revoked, |key, at| wanted(key).any(|it| *it == at))
    {
        for (key, partitions) in &revoked {
            let Some(lesser) = P::lesser_role(key) else { continue };
            for partition in wanted(&lesser).filter(|partition| partitions.contains_key(partition)) {
                kept.entry(lesser.clone()).or_default().insert(*partition, group.target_epoch);
            }
        }
        updated.state = MemberState::UnrevokedPartitions;
        debug_assert!(
            revoked.iter().all(|(key, of)| of.keys().all(|at| member.since(key, *at).is_some())),
            "a member revokes only what it was given"
        );
        updated.assigned = kept;
        updated.pending_revocation = revoked;
        return updated;
    }
    updated.state = MemberState::Stable;
    for (key, partition) in missing {
        let was_own = member.since(key, partition).is_some();
        if (!was_own && has_owner(key, partition)) || (input.must_wait)(group, member, key, partition) {
            updated.state = MemberState::UnreleasedPartitions;
        } else {
            kept.entry(key.clone()).or_default().insert(partition, group.target_epoch);
            if let Some(lesser) = P::lesser_role(key).and_then(|lesser| kept.get_mut(&lesser)) {
                lesser.remove(&partition);
            }
        }
    }
    kept.retain(|_, partitions| !partitions.is_empty());
    updated.assigned = kept;
    updated.pending_revocation = Epochs::new();
    if updated.epoch != group.target_epoch {
        (updated.previous_epoch, updated.epoch) = (updated.epoch, group.target_epoch);
    }
    updated
}

/// Revokes the topics that the member no longer subscribes to, without changing its epoch.
fn without_unsubscribed<P: Policy>(
    group: &Group<P>,
    member: &Member<P>,
    input: &ReconcileInput<'_, P>,
) -> Member<P> {
    let mut updated = member.clone();
    let mut revoked = member.pending_revocation.clone();
    for (key, partitions) in
        member.assigned.iter().filter(|(key, _)| !(input.is_subscribed)(group, member, key))
    {
        updated.assigned.remove(key);
        revoked.entry(key.clone()).or_default().extend(partitions);
    }
    // If the member has already dropped the partitions, do not wait for a revocation: it would not report them again.
    if updated.assigned != member.assigned && owns_any::<P>(input.owned, &revoked, |_, _| true) {
        updated.pending_revocation = revoked;
        updated.state = MemberState::UnrevokedPartitions;
    }
    updated
}
