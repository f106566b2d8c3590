//! Why a step of a mirror has failed. Operators read these in `chronik mirror describe`.

use chronik_calls::{Refusal, mirror};
use chronik_metadata::acl::Acl;
use chronik_types::{ErrorCode, NodeId, Offset, TopicPartition};

use crate::source::explain;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A request to the source has failed.
    #[error("{}", explain(.0))]
    Source(#[from] chronik_client::Error),
    /// A request to the source has failed, and `context` says what it was for.
    #[error("{context}: {}", explain(.source))]
    SourceRequest { context: String, source: chronik_client::Error },
    #[error("the end of {partition} at the source went back from {from} to {to}")]
    SourceTruncated { partition: TopicPartition, from: Offset, to: Offset },
    #[error(
        "the mirror's login lacks AlterConfigs on the source's topics. Grant it, or cut over with --no-fence"
    )]
    FenceDenied,
    /// A group coordinator or a transaction coordinator of this cluster has failed.
    #[error("{context}: the coordinator here answers {code}")]
    Coordinator { context: String, code: ErrorCode },
    #[error("the leader of {0} does not answer here")]
    LeaderUnavailable(TopicPartition),
    #[error("the copy cannot be read: {0}")]
    UnreadableCopy(chronik_client::Error),
    #[error("a batch cannot be decoded: {0}")]
    Batch(#[from] chronik_records::batch::BatchError),
    #[error("{0} may yet be truncated")]
    StillRecovering(TopicPartition),
    #[error("{0} is not {1}, as far as this broker knows")]
    NotInState(chronik_types::Name, chronik_config::MirrorState),
    #[error("the controller answers {0}")]
    Controller(Refusal),
    /// The controller has refused a change for `first`, and for this many other topics.
    #[error("{}", describe_refusal(.first, *.others))]
    Refused { first: mirror::Refusal, others: usize },
    /// Another broker of this cluster has refused a call, or has not answered it.
    #[error("broker {broker}: {source}")]
    Broker { broker: NodeId, source: Refusal },
    #[error("There is no mirror {0}. See `chronik mirror list`.")]
    UnknownMirror(String),
    #[error("this cluster enforces no ACLs: set authorizer.class.name on its nodes")]
    NoAuthorizer,
    #[error(
        "copying the source's ACLs would create more than {max} ACLs here: create prefixed ACLs by hand instead"
    )]
    TooManyAcls { max: usize },
    #[error(
        "the ACL {acl} is not copied, since it would grant access to this cluster's own {name}. If intended, \
         create it here"
    )]
    AclOpensLocal { acl: Box<Acl>, name: String },
    #[error(
        "no new rights are copied, since the source's DENY for the group {group} would not apply to {user} here. Run \
         `chronik user join {user} {group}`"
    )]
    MemberMissing { group: String, user: String },
    #[error(
        "schema id {id} of the source's subject {subject} is another schema here, so its records are decoded wrongly"
    )]
    SchemaClash { id: i32, subject: String },
    #[error("the source's schemas cannot be compared with this cluster's: {}", explain(.0))]
    SchemasUnreadable(chronik_client::Error),
}

impl Error {
    pub(crate) fn at_source(context: &str, source: &chronik_client::Error) -> Error {
        Error::SourceRequest { context: context.to_owned(), source: source.clone() }
    }

    pub(crate) fn at_coordinator(context: &str, code: ErrorCode) -> Error {
        Error::Coordinator { context: context.to_owned(), code }
    }

    /// Fails if the controller has refused any part of a change.
    pub(crate) fn check_accepted(refusals: &[mirror::Refusal]) -> Result<(), Error> {
        match refusals {
            [] => Ok(()),
            [first, others @ ..] => Err(Error::Refused { first: first.clone(), others: others.len() }),
        }
    }

    /// Whether another attempt may succeed without an operator.
    pub(crate) fn is_retriable(&self) -> bool {
        match self {
            Error::Source(source) | Error::SourceRequest { source, .. } => is_retriable(source),
            Error::Refused { .. }
            | Error::UnknownMirror(_)
            | Error::FenceDenied
            | Error::NoAuthorizer
            | Error::TooManyAcls { .. } => false,
            _ => true,
        }
    }

    /// Fails with the first retriable error, so that the caller retries, or else with the first error.
    pub(crate) fn first_of(errors: Vec<Error>) -> Result<(), Error> {
        errors.into_iter().min_by_key(|error| !error.is_retriable()).map_or(Ok(()), Err)
    }
}

/// Whether a request to the source may succeed later. A wrong cluster id counts as retriable, since the address may
/// lead to another cluster for a while.
pub(crate) fn is_retriable(error: &chronik_client::Error) -> bool {
    error.code().is_retriable() || error.code() == ErrorCode::InconsistentClusterId
}

fn describe_refusal(mirror::Refusal { topic, message }: &mirror::Refusal, others: usize) -> String {
    match others {
        _ if topic.is_empty() => message.clone(),
        0 => format!("{topic}: {message}"),
        _ => format!("{topic}, and {others} more topics: {message}"),
    }
}
