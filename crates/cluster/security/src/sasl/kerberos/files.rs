//! Reads keytabs (version 2) and ticket caches (versions 3 and 4), in the formats that MIT Kerberos documents.

use std::cmp::Reverse;

use chronik_types::{Millis, SortedSet};

use super::crypto::{Etype, Key};
use super::{Krb5Conf, Name, Ticket};

/// Why a file cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    #[error("it is not a {0}")]
    Foreign(&'static str),
    #[error("it is damaged or cut off")]
    Damaged,
}

/// The long-term keys of principals.
#[derive(Debug)]
pub struct Keytab(Vec<(Name, Option<KeytabKey>)>);

/// A key and its version (kvno).
#[derive(Clone, Debug)]
pub(super) struct KeytabKey {
    pub(super) version: u32,
    pub(super) key: Key,
}

impl Keytab {
    /// Parses a keytab. For a key that is not AES, only the principal's name is kept.
    ///
    /// # Errors
    /// `Foreign` if the file has another format, `Damaged` if it is malformed.
    pub fn parse(bytes: &[u8]) -> Result<Keytab, FileError> {
        let mut file = Input(bytes.strip_prefix(&[5, 2]).ok_or(FileError::Foreign("keytab"))?);
        let mut entries = Vec::new();
        while !file.0.is_empty() {
            // A negative size marks a deleted entry, and zero the end.
            let size = file.number(4)? as i32;
            let mut entry = Input(file.take(size.unsigned_abs() as usize)?);
            if size == 0 {
                break;
            } else if size < 0 {
                continue;
            }
            let name = entry.name(2)?;
            // The name type and a timestamp.
            entry.take(8)?;
            let short_version = entry.number(1)?;
            let etype = entry.number(2)?;
            let key = entry.counted(2)?;
            let version = entry.number(4).ok().filter(|version| *version != 0).unwrap_or(short_version);
            entries.push((name, Key::new(etype.into(), key).map(|key| KeytabKey { version, key })));
        }
        Ok(Keytab(entries))
    }

    /// Whether the principal also has keys that are not AES, which its KDC might choose.
    pub fn has_other_types(&self, principal: &Name) -> bool {
        self.0.iter().any(|(name, key)| name == principal && key.is_none())
    }

    /// Returns a principal's permitted keys: the newest first, and within a version in the order of preference.
    pub(super) fn keys(&self, principal: &Name, krb5: &Krb5Conf) -> Result<Vec<KeytabKey>, String> {
        let permitted = krb5.permitted();
        let rank = |etype: Etype| permitted.iter().position(|known| *known == etype);
        let own = || self.0.iter().filter(|(name, _)| name == principal);
        let mut keys: Vec<_> = own().filter_map(|(_, key)| key.clone()).collect();
        keys.retain(|known| rank(known.key.etype()).is_some());
        keys.sort_by_key(|known| (Reverse(known.version), rank(known.key.etype())));
        if own().next().is_none() {
            let names: SortedSet<String> = self.0.iter().map(|(name, _)| name.to_string()).collect();
            let names: Vec<String> = names.into_iter().take(5).collect();
            let others =
                if names.is_empty() { "is empty".to_owned() } else { format!("has {}", names.join(", ")) };
            return Err(format!("the keytab has no key of {principal}; it {others}"));
        } else if keys.is_empty() {
            return Err(format!(
                "the keytab has no AES key of {principal} that permitted_enctypes allows; RC4, DES and Camellia are \
                 not supported, so give the principal AES keys"
            ));
        }
        Ok(keys)
    }
}

/// Of the cache principal's ticket-granting tickets with an AES session key, returns the one that expires last.
///
/// # Errors
/// `Foreign` if the file has another format, `Damaged` if it is malformed.
pub fn read_ticket_cache(bytes: &[u8]) -> Result<Option<Ticket>, FileError> {
    let [5, version @ (3 | 4), rest @ ..] = bytes else { return Err(FileError::Foreign("ticket cache")) };
    let mut file = Input(rest);
    if *version == 4 {
        file.counted(2)?;
    }
    let typed_name = |file: &mut Input<'_>| file.take(4).map(drop).and_then(|()| file.name(4));
    let owner = typed_name(&mut file)?;
    let mut newest = None::<Ticket>;
    let wanted = Name::ticket_granting(&owner.realm, &owner.realm);
    while !file.0.is_empty() {
        let client = typed_name(&mut file)?;
        let service = typed_name(&mut file)?;
        let etype = file.number(2)?;
        if *version == 3 {
            // Skip the encryption type, which version 3 stores twice.
            file.take(2)?;
        }
        let key = Key::new(etype.into(), file.counted(4)?);
        let mut time = || file.number(4).map(|seconds| Millis(i64::from(seconds) * 1000));
        let authenticated = time()?;
        let starts = time()?;
        let ends = time()?;
        let renewable_until = time()?;
        // Skip the user-to-user indicator and the flags, and then the addresses and the authorization data.
        file.take(5)?;
        for _ in 0..2 {
            for _ in 0..file.number(4)? {
                file.take(2)?;
                file.counted(4)?;
            }
        }
        let encoded = file.counted(4)?.to_vec();
        let _second_ticket = file.counted(4)?;
        if let Some(key) = key
            && (&client, &service) == (&owner, &wanted)
            && newest.as_ref().is_none_or(|known| known.ends <= ends)
        {
            let starts = starts.max(authenticated);
            newest = Some(Ticket { client, service, starts, ends, renewable_until, key, encoded });
        }
    }
    Ok(newest)
}

/// The unread bytes of a file. A `width` is the number of bytes in a big-endian number.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], FileError> {
        self.0.split_off(..count).ok_or(FileError::Damaged)
    }

    fn number(&mut self, width: usize) -> Result<u32, FileError> {
        Ok(self.take(width)?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }

    fn counted(&mut self, width: usize) -> Result<&'a [u8], FileError> {
        let count = self.number(width)?;
        self.take(count as usize)
    }

    fn name(&mut self, width: usize) -> Result<Name, FileError> {
        let count = self.number(width)?;
        let mut text = || self.counted(width).map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        let realm = text()?;
        Ok(Name { components: (0..count).map(|_| text()).collect::<Result<_, _>>()?, realm })
    }
}
