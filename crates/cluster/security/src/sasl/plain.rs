//! PLAIN (RFC 4616): authorization id, user name and password, separated by NUL bytes.

use super::{Accounts, Failed, Identity, Step, check_authorization};
use crate::Principal;

pub(super) fn check(message: &[u8], accounts: &dyn Accounts) -> Result<Step, Failed> {
    let fail = |reason: &str| Failed(format!("Authentication failed: {reason}"));
    let text = std::str::from_utf8(message).map_err(|_| fail("the message is not text"))?;
    let parts: Vec<&str> = text.split('\0').collect();
    let [authorization, user, password] = parts[..] else {
        return Err(fail("a PLAIN message has three parts"));
    };
    accounts.note_claim(user);
    if user.is_empty() {
        return Err(fail("the user is empty"));
    }
    if password.is_empty() {
        return Err(fail("the password is empty"));
    }
    if !accounts.has_password(user, password) {
        return Err(fail("wrong user or password"));
    }
    check_authorization(authorization, user)?;
    Ok(Step::Done(Identity { principal: Principal::user(user), expires: None }, Vec::new()))
}

pub(super) fn message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}
