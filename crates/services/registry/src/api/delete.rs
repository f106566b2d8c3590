//! Deletes versions, subjects and contexts.
//!
//! Deletion has two steps. A soft-deleted version is hidden from listings, but its id can still be read, so
//! that consumers keep working. Only such a version can be deleted permanently.

use std::sync::Arc;

use chronik_schema::Json;

use super::call::Call;
use super::{Response, Right};
use crate::error::{Code, Error};
use crate::model::{VersionNumber, name};
use crate::record::{Key, Record};
use crate::state::Version;

pub(super) fn subject(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    call.require(Right::Delete, &subject)?;
    let numbers = delete_subject(call, &subject, call.flag("permanent"))?;
    Ok(Response::ok(Json::array(numbers.iter().map(|number| number.0))))
}

/// Deletes a subject, and returns the numbers of the deleted versions.
pub(super) fn delete_subject(
    call: &mut Call<'_>,
    subject: &str,
    is_permanent: bool,
) -> Result<Vec<VersionNumber>, Error> {
    let all = call.state.versions(subject).to_vec();
    let live: Vec<_> = call.state.live(subject).cloned().collect();
    if all.is_empty() {
        return Err(Error::no_subject(subject));
    } else if is_permanent && !live.is_empty() {
        let message =
            format!("Subject '{subject}' must be soft-deleted first: repeat this without permanent=true.");
        return Err(Code::SubjectNotSoftDeleted.with(message));
    } else if !is_permanent && live.is_empty() {
        let message =
            format!("Subject '{subject}' is soft-deleted. Set permanent=true to delete it permanently.");
        return Err(Code::SubjectSoftDeleted.with(message));
    }
    call.check_writable(subject)?;
    check_unassociated(call, subject)?;
    let concerned = if is_permanent { &all } else { &live };
    check_unreferenced(call, concerned, is_permanent)?;
    if is_permanent {
        all.iter().rev().try_for_each(|version| call.remove(&version.key()))?;
        forget_settings(call, subject)?;
    } else {
        // Compaction keeps only the last `DELETE_SUBJECT` record, so this one must also cover the versions that an
        // earlier one deleted.
        let covered = all.iter().rfind(|version| !version.is_deleted || version.is_deleted_with_subject);
        call.write(Record::delete_subject(subject, covered.expect("a version is live").number))?;
    }
    Ok(concerned.iter().map(|version| version.number).collect())
}

pub(super) fn version(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    let number = call.version_number()?;
    let is_permanent = call.flag("permanent");
    call.require(Right::Delete, &subject)?;
    let Some(version) = call.state.version(&subject, number).cloned() else {
        let exists = call.state.has_subject(&subject, true);
        return Err(if exists {
            Error::no_version(&subject, call.argument(1))
        } else {
            Error::no_subject(&subject)
        });
    };
    let what = format!("Version {} of subject '{subject}'", version.number);
    if is_permanent && !version.is_deleted {
        let message = format!("{what} must be soft-deleted first: repeat this without permanent=true.");
        return Err(Code::VersionNotSoftDeleted.with(message));
    } else if !is_permanent && version.is_deleted {
        let message = format!("{what} is soft-deleted. Set permanent=true to delete it permanently.");
        return Err(Code::VersionSoftDeleted.with(message));
    }
    call.check_writable(&subject)?;
    check_unreferenced(call, std::slice::from_ref(&version), is_permanent)?;
    if is_permanent {
        call.remove(&version.key())?;
        forget_settings(call, &subject)?;
    } else {
        if call.state.live(&subject).nth(1).is_none() {
            check_unassociated(call, &subject)?;
        }
        call.write(Record::schema(&subject, version.number, version.id, &version.content, true))?;
    }
    Ok(Response::ok(version.number.0))
}

pub(super) fn context(call: &mut Call<'_>) -> Result<Response, Error> {
    let context = name::context(call.argument(0));
    let scope = name::join(&context, "");
    call.require(Right::AlterConfigs, &scope)?;
    if call.state.subjects(&scope).next().is_some() {
        let message = format!("Context '{context}' is not empty: delete its subjects permanently first.");
        return Err(Code::ContextNotEmpty.with(message));
    }
    call.remove(&Key::Context(context))?;
    Ok(Response::no_content())
}

/// Refuses to delete versions that others refer to. A soft deletion ignores soft-deleted referrers.
pub(super) fn check_unreferenced(
    call: &Call<'_>,
    versions: &[Arc<Version>],
    is_permanent: bool,
) -> Result<(), Error> {
    let goes_too = |other: &Arc<Version>| versions.iter().any(|version| Arc::ptr_eq(version, other));
    for version in versions {
        let mut referrers = call.state.referrers(version);
        if let Some(by) = referrers.find(|by| (is_permanent || !by.is_deleted) && !goes_too(by)) {
            let referrer = if call.may_describe(&by.subject) {
                format!("version {} of subject '{}'", by.number, by.subject)
            } else {
                format!("schema {}", by.id)
            };
            return Err(Code::Referenced.with(format!(
                "Version {} of subject '{}' is referenced by {referrer}: delete that one first.",
                version.number, version.subject
            )));
        }
    }
    Ok(())
}

fn check_unassociated(call: &Call<'_>, subject: &str) -> Result<(), Error> {
    match call.state.associations().find(|association| association.key.subject == subject) {
        None => Ok(()),
        Some(association) => Err(Code::SubjectHasAssociation.with(format!(
            "Subject '{subject}' is associated with the resource '{}': delete that association first.",
            association.resource_id
        ))),
    }
}

/// Removes the mode and the config of a subject that has no version left.
fn forget_settings(call: &mut Call<'_>, subject: &str) -> Result<(), Error> {
    if call.state.has_subject(subject, true) {
        return Ok(());
    }
    if call.state.own_mode(subject).is_some() {
        call.remove(&Key::Mode(subject.to_owned()))?;
    }
    if call.state.own_config(subject).is_some() {
        call.remove(&Key::Config(subject.to_owned()))?;
    }
    Ok(())
}
