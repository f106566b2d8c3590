//! Verifies the records of a Fetch response, splits them into batches without copying, and decodes their control
//! records.

use bytes::Bytes;
use chronik_raft::{ControlRecord, FetchedBatch, Records};
use chronik_records::batch::BatchIter;
use chronik_records::batch::{Batch, Codec, verify};
use chronik_types::Offset;

use super::Fault;
use crate::batches::control_records;

/// Splits `records` into batches, dropping a partial batch at the end.
///
/// Errors: a batch is damaged, offsets do not increase, or a control record cannot be decoded.
pub(super) fn batches(records: Bytes) -> Result<Records, Fault> {
    let Some(verified) = verify(records)? else { return Ok(Records::Empty) };
    let mut fetched = Vec::new();
    let mut at = 0;
    for batch in BatchIter::new(verified.bytes()) {
        let batch = batch?;
        let len = batch.as_bytes().len();
        let header = batch.header();
        fetched.push(FetchedBatch {
            base_offset: header.base_offset(),
            last_offset: header.last_offset(),
            epoch: header.leader_epoch(),
            control: control(batch)?,
            bytes: verified.bytes().slice(at..at + len),
        });
        at += len;
    }
    Ok(Records::Batches(fetched))
}

fn control(batch: Batch<'_>) -> Result<Vec<(Offset, ControlRecord)>, Fault> {
    if !batch.header().is_control() {
        return Ok(Vec::new());
    }
    if batch.header().codec()? != Codec::None {
        return Err(chronik_records::batch::BatchError::Header("a control batch is not compressed").into());
    }
    let mut records = Vec::new();
    let mut fault = None;
    control_records(batch, |offset, key, value| match ControlRecord::decode(key, value) {
        Ok(Some(record)) => records.push((offset, record)),
        Ok(None) => {}
        Err(error) => fault = fault.or(Some(error)),
    })?;
    match fault {
        None => Ok(records),
        Some(fault) => Err(fault.into()),
    }
}
