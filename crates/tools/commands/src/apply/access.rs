//! Plans the changes of `chronik apply` to users, their groups, quotas and ACLs.
//!
//! `--prune` never deletes super users, because brokers log in as them. It also keeps the user who runs the command,
//! that user's ACLs, and the ACLs of that user's declared groups.

use anyhow::{Context, Result, ensure};
use chronik_admin::text::acl::sentence;
use chronik_admin::text::quota::{is_same, whom};
use chronik_admin::{Client, ClientOptions, Error, Owner, Quota, Source, credentials, users};
use chronik_security::sasl::scram::Hash;

use super::change::Change;
use super::file::UserGroup;
use super::planner::{Kind, Planner};
use crate::options::password;

const HASHES: [Hash; 2] = [Hash::Sha256, Hash::Sha512];

pub fn plan(planner: &mut Planner<'_>) -> Result<()> {
    let own = planner.connect.options().security.and_then(|security| security.user());
    let own = own.map(|name| format!("User:{name}"));
    // Plan the groups first, so that a new user cannot log in before the DENY ACLs of the user's groups apply.
    if !planner.declared.user_groups.is_empty() {
        plan_groups(planner)?;
    }
    plan_users(planner)?;
    if planner.pruning.has(Kind::Users) {
        prune_users(planner, own.as_deref())?;
    }
    if !planner.declared.quotas.is_empty() || planner.pruning.has(Kind::Quotas) {
        plan_quotas(planner)?;
    }
    if !planner.declared.acls.is_empty() || planner.pruning.has(Kind::Acls) {
        plan_acls(planner, own.as_deref())?;
    }
    Ok(())
}

fn plan_groups(planner: &mut Planner<'_>) -> Result<()> {
    let existing = users::groups(&mut planner.client)?;
    for UserGroup { name, members } in &planner.declared.user_groups {
        let is_member =
            |user: &String| existing.get(user).is_some_and(|groups| groups.declared.contains(name));
        for user in members.iter().filter(|user| !is_member(user)) {
            planner.add(
                format!("+ {user} in user group {name}"),
                Change::Join { user: user.clone(), group: name.clone() },
            );
        }
        for user in existing.keys().filter(|user| is_member(user) && !members.contains(*user)) {
            planner.add(
                format!("- {user} in user group {name}"),
                Change::Leave { user: user.clone(), group: name.clone() },
            );
        }
    }
    Ok(())
}

fn plan_users(planner: &mut Planner<'_>) -> Result<()> {
    for user in &planner.declared.users {
        let name = &user.name;
        let password = password::read(&user.password_file)?;
        let mut hashes = HASHES.to_vec();
        let line = match credentials::find(&mut planner.client, Some(name))? {
            None => format!("+ user {name}"),
            Some(_) => match untested_hashes(planner.connect.options(), name, &password) {
                Some(untested) => {
                    hashes = untested;
                    String::new()
                }
                None => format!("~ user {name}: password"),
            },
        };
        planner.add(line, Change::SetPassword { user: name.clone(), password, hashes });
    }
    Ok(())
}

/// Checks whether `password` is the user's stored password by logging in with each SCRAM mechanism, since brokers do
/// not reveal credentials. Returns the mechanisms that could not be tested because the listener does not offer them.
/// Returns `None` if a login fails, or if no mechanism could be tested.
fn untested_hashes(options: ClientOptions, user: &str, password: &str) -> Option<Vec<Hash>> {
    let own = options.security.as_ref().filter(|security| security.protocol.has_sasl())?;
    let mut untested = Vec::new();
    for hash in HASHES {
        let security = Some(own.as_scram_user(credentials::shown(hash), user, password).ok()?);
        match Client::new(ClientOptions { security, ..options.clone() }).brokers() {
            Ok(_) => {}
            Err(Error::Login { lacks_mechanism: true, .. }) => untested.push(hash),
            Err(_) => return None,
        }
    }
    (untested.len() < HASHES.len()).then_some(untested)
}

fn prune_users(planner: &mut Planner<'_>, own: Option<&str>) -> Result<()> {
    let broker = planner.client.brokers()?.into_iter().next().context("the cluster has no broker")?;
    let settings =
        planner.client.settings(&Owner::Broker(broker)).context("find super.users, which --prune spares")?;
    let listed = settings.into_iter().find(|setting| setting.name == "super.users");
    let is_hidden = listed.as_ref().is_some_and(|one| one.value.is_none() && one.source != Source::Default);
    ensure!(
        !is_hidden || !planner.pruning.covers(Kind::Users, ""),
        "these brokers hide super.users, so --prune could delete a super user: prune users only with --prefix"
    );
    let super_users = listed.and_then(|setting| setting.value).unwrap_or_default();
    for credentials::User { name, .. } in credentials::find(&mut planner.client, None)?.unwrap_or_default() {
        let principal = format!("User:{name}");
        let is_kept = super_users.split(';').map(str::trim).chain(own).any(|user| user == principal)
            || planner.declared.users.iter().any(|user| user.name == name);
        if planner.pruning.covers(Kind::Users, &name) && !is_kept {
            ensure!(
                planner.declared.user_groups.iter().all(|group| !group.members.contains(&name)),
                "--prune would delete user {name}, whom userGroups still names: add the user to users, or remove it there"
            );
            // Drop the user's `Leave` steps. Deleting the user also ends the memberships, but unlike `Leave` it keeps
            // the groups' DENY ACLs in force for that name.
            planner.steps.retain(|(_, step)| !matches!(step, Change::Leave { user, .. } if *user == name));
            planner.add(format!("- user {name}"), Change::DeleteUser(name));
        }
    }
    Ok(())
}

fn plan_quotas(planner: &mut Planner<'_>) -> Result<()> {
    let mut undeclared = planner.client.quotas()?;
    for wanted in &planner.declared.quotas {
        let entity = wanted.entity();
        for (key, value) in wanted.limits()? {
            let at = undeclared.iter().position(|quota| quota.key == key && is_same(&quota.entity, &entity));
            let line = match at.map(|at| undeclared.remove(at).value) {
                None => format!("+ quota of {}: {key}={value}", whom(&entity)),
                Some(before) if before.total_cmp(&value).is_eq() => continue,
                Some(before) => format!("~ quota of {}: {key} {before} -> {value}", whom(&entity)),
            };
            planner.add(line, Change::SetQuota { entity: entity.clone(), key, value });
        }
    }
    for Quota { entity, key, value } in undeclared {
        if entity
            .iter()
            .any(|(_, name)| planner.pruning.covers(Kind::Quotas, name.as_deref().unwrap_or_default()))
        {
            planner.add(
                format!("- quota of {}: {key}={value}", whom(&entity)),
                Change::DeleteQuota { entity, key },
            );
        }
    }
    Ok(())
}

fn plan_acls(planner: &mut Planner<'_>, own: Option<&str>) -> Result<()> {
    let existing = planner.client.acls()?;
    let mut declared = Vec::new();
    for rule in &planner.declared.acls {
        for acl in rule.acls()? {
            if !existing.contains(&acl) && !declared.contains(&acl) {
                planner.add(format!("+ ACL: {}", sentence(&acl)), Change::AddAcl(acl.clone()));
            }
            declared.push(acl);
        }
    }
    let mut own_groups = Vec::new();
    if let Some(user) = own.and_then(|own| own.strip_prefix("User:")) {
        own_groups = users::groups(&mut planner.client)?.remove(user).unwrap_or_default().declared;
    }
    for acl in existing {
        if planner.pruning.covers(Kind::Acls, &acl.name)
            && !declared.contains(&acl)
            && own != Some(&*acl.principal)
            && own_groups.iter().all(|own| acl.user_group() != Some(own.as_str()))
        {
            planner.add(format!("- ACL: {}", sentence(&acl)), Change::DeleteAcl(acl));
        }
    }
    Ok(())
}
