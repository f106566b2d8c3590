//! Shared by the files of the key table: the `keys!` macro, its imports, and common reason strings.

pub(super) use super::super::key::Importance::*;
pub(super) use super::super::key::Key;
pub(super) use super::super::key::Kind::*;
pub(super) use super::super::key::Scope::*;
pub(super) use super::super::key::Support::*;
pub(super) use super::super::key::UpdateMode::*;
pub(super) use super::super::key::Valid::*;

/// `keys! { NAME, Scope; "key", Kind = default, valid, importance, update, public|internal, support, "doc"; .. }`
macro_rules! keys {
    (@default null) => { None };
    (@default $text:literal) => { Some($text) };
    (@internal public) => { false };
    (@internal internal) => { true };
    ($table:ident, $scope:ident;
     $($name:literal, $kind:ident = $default:tt, $valid:expr, $importance:ident, $update:ident, $shown:ident,
       $support:expr, $doc:literal;)*) => {
        pub(super) const $table: &[Key] = &[$(Key {
            name: $name,
            scope: $scope,
            kind: $kind,
            default: keys!(@default $default),
            valid: $valid,
            importance: $importance,
            update: $update,
            internal: keys!(@internal $shown),
            support: $support,
            doc: $doc,
        },)*];
    };
}
pub(super) use keys;

// Reasons that many keys share.
pub(super) const THREADS: &str = "the node sizes its threads by the machine";
pub(super) const CHECKPOINTS: &str = "it is written together with the recovery points";
pub(super) const SEGMENTS: &str = "segments grow as they are written";
pub(super) const JMX: &str = "metrics are served as Prometheus text, not through Java reporters";
pub(super) const PLUGIN: &str = "a Java plugin class";
pub(super) const NO_JAVA: &str = "it selects parts of Java, which Chronik does not use";
pub(super) const NO_KINIT: &str = "Chronik renews Kerberos tickets itself, without kinit";
pub(super) const ASSERTIONS: &str = "getting a token with a signed assertion (KIP-1139)";
pub(super) const GATHERED: &str = "records that arrive while a batch is being committed go into the next one";
pub(super) const NO_WARMUP: &str = "no warm-up tasks are assigned, as in Kafka";
pub(super) const TRANSACTIONAL: &str = "transactions that another coordinator completes";
