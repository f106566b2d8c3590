//! Compares the topics' Iceberg tables. A mirror does not copy tables: the local table is built from the copied
//! records. So it misses rows whose records had already expired, and keeps rows that were erased at the source.

use chronik_calls::mirror::{Impact, Verdict};
use chronik_calls::table::{Status, TableState};
use chronik_calls::{DescribeTables, Refusal};
use chronik_config::{TableConfig, TableMode};
use chronik_metadata::cluster::{ConfigResource, TABLES_TOPIC};
use chronik_types::{ErrorCode, Name, NodeId, Offset, SortedMap};

use super::Verifier;
use crate::error::Error;
use crate::follow::remote;
use crate::source::TIMEOUT;

const ALL: DescribeTables = DescribeTables { topic: None };

impl Verifier<'_> {
    pub(super) async fn tables(&mut self) -> Result<(), Error> {
        let mut theirs = self.source_tables().await?;
        theirs.retain(|_, one| self.topics.as_ref().is_none_or(|named| named.contains(&one.topic)));
        if theirs.is_empty() {
            return Ok(());
        }
        let own = self.own_tables().await?;
        let topics: Vec<Name> = own.keys().map(|topic| topic.as_str().into()).collect();
        let copied = self.copied(&topics).await?;
        for there in theirs.values() {
            self.found.compared += 1;
            let topic = &there.topic;
            let config = self.mirror.cluster().topic_config(&self.view.image, &topic.as_str().into());
            let overrides = self.view.image.state.config(&ConfigResource::topic(topic.as_str()));
            let whole =
                copied.iter().filter(|(at, log)| *at.topic == **topic && log.offsets.start == Offset::ZERO);
            let has_all_records = whole.count() >= there.next_offsets.len()
                && overrides.is_none_or(|own| TableConfig::resolve(own).retention_ms.is_none())
                && (!config.cleanup_compact || there.mode == TableMode::Upsert.name());
            let here = if there.state == TableState::Orphaned { None } else { own.get(topic) };
            let Some((verdict, text)) = judge(there, here, has_all_records) else { continue };
            let is_copying = config.mirrored.as_ref().is_some_and(|of| of.state.is_read_only());
            let part = if there.name == *topic { "" } else { &there.name };
            self.found.add(verdict, topic, part, text).impact =
                if is_copying && verdict == Verdict::NotChecked { Impact::Nothing } else { Impact::Shutdown };
        }
        Ok(())
    }

    /// Returns the source's tables by their ids. Empty unless the source is Chronik.
    async fn source_tables(&self) -> Result<SortedMap<String, Status>, Error> {
        let source = &self.mirror.source;
        let catalog = source.metadata(Some(&[TABLES_TOPIC.into()])).await?.topics;
        let mut tables = SortedMap::new();
        if catalog.iter().all(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition) {
            return Ok(tables);
        }
        if catalog.iter().flat_map(|topic| &topic.partitions).any(|one| one.leader_id == NodeId::NONE) {
            return Err(Error::Source(ErrorCode::CoordinatorNotAvailable.into()));
        }
        for broker in remote::brokers(source) {
            let reply = broker.request(i16::MAX, TIMEOUT, ALL).await;
            match reply.and_then(|reply| reply.result.map_err(|refusal| refusal.code.into())) {
                Err(error) if matches!(error.code(), ErrorCode::UnsupportedVersion | Refusal::NO_SERVICE) => {
                }
                found => tables.extend(found?.into_iter().map(|one| (one.id.clone(), one))),
            }
        }
        tables.retain(|id, one| !id.is_empty() && one.state != TableState::Dropping);
        Ok(tables)
    }

    /// Returns the tables of this cluster's topics, by topic.
    async fn own_tables(&self) -> Result<SortedMap<String, Status>, Error> {
        let active: Vec<_> =
            self.view.image.state.brokers().filter(|it| it.is_active()).map(|it| it.id).collect();
        let mut tables = Vec::new();
        for broker in active {
            match self.mirror.ask(broker, &ALL).await {
                Err(Error::Broker { source, .. }) if source.code == Refusal::NO_SERVICE => {}
                found => tables.extend(found?),
            }
        }
        tables.retain(|one| matches!(one.state, TableState::Active | TableState::Off));
        Ok(tables.into_iter().map(|one| (one.topic.clone(), one)).collect())
    }
}

/// Compares a table of the source with the one here, and returns the difference, if any. `has_all_records` says that
/// the topic here has every record that the source's table was made from, and that no row expires.
fn judge(there: &Status, here: Option<&Status>, has_all_records: bool) -> Option<(Verdict, String)> {
    let rows = there.totals.rows;
    let keep = format!("keep its files in {}", there.location);
    let Some(here) = here else {
        return Some((Verdict::Missing, format!("only the source has this table, with {rows} rows; {keep}")));
    };
    let counts = format!("the table has {rows} rows at the source, {} here", here.totals.rows);
    let is_level = there.next_offsets == here.next_offsets;
    let is_behind =
        (0..).zip(&there.next_offsets).any(|(at, next): (usize, _)| here.next_offsets.get(at) < Some(next));
    let has_enough = here.totals.rows >= rows || there.mode == TableMode::Upsert.name();
    let is_made_of_records = here.state == TableState::Active
        && there.totals.diverged_offsets == 0
        && here.totals.missed_offsets == 0;
    Some(if there.mode != here.mode {
        (Verdict::Differs, format!("an {} table at the source, an {} table here", there.mode, here.mode))
    } else if there.erasure.is_some() && here.erasure.is_none() {
        (Verdict::Differs, format!("{counts}; rows were erased at the source, and none here"))
    } else if here.totals.bad_records > there.totals.bad_records {
        let bad = there.totals.bad_records;
        (
            Verdict::Differs,
            format!("{bad} records were not decoded at the source, {} here", here.totals.bad_records),
        )
    } else if is_level && rows != here.totals.rows {
        (
            Verdict::Differs,
            format!("{counts}; a mirror copies only the records that the topic still has, so {keep}"),
        )
    } else if there.erasure.is_some() || here.erasure.is_some() {
        (Verdict::NotChecked, format!("{counts}; nothing shows whether the same rows were erased from both"))
    } else if is_level || (!is_behind || here.lag == 0) && has_enough && has_all_records && is_made_of_records
    {
        return None;
    } else {
        (Verdict::NotChecked, format!("{counts}, at other offsets; compare them with a query, or {keep}"))
    })
}
