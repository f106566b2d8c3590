//! The errors of the REST API. Codes are Confluent's, and their first three digits are the HTTP status.

use chronik_schema::InvalidSchema;

/// The `error_code` of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    BadRequest = 400,
    Unauthenticated = 401,
    NoSuchPath = 404,
    MethodNotAllowed = 405,
    NotAcceptable = 406,
    BodyTooLarge = 413,
    UnsupportedMediaType = 415,
    MissingBody = 422,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotFound = 40408,
    ModeNotFound = 40409,
    AssociationNotFound = 40410,
    Incompatible = 40901,
    ResourceHasAssociation = 40903,
    SubjectHasAssociation = 40904,
    SubjectHasStrongAssociation = 40905,
    SubjectHasNoVersion = 40907,
    AssociationFrozen = 40908,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    SchemaTooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
    InvalidAssociation = 42212,
    OverQuota = 42901,
    Store = 50001,
    Timeout = 50002,
    Forwarding = 50003,
    NoLeader = 50004,
}

impl Code {
    /// Returns an error with this code.
    pub fn with(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into() }
    }

    /// Returns the HTTP status.
    pub fn status(self) -> u16 {
        let code = self as u16;
        if code < 1000 { code } else { code / 100 }
    }
}

/// A refusal. Its message says what was wrong and, where it can, what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub code: Code,
    pub message: String,
}

impl Error {
    pub(crate) fn no_subject(subject: &str) -> Error {
        Code::SubjectNotFound.with(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn no_version(subject: &str, version: impl std::fmt::Display) -> Error {
        Code::VersionNotFound.with(format!("Version {version} not found in subject '{subject}'."))
    }
}

impl From<InvalidSchema> for Error {
    fn from(error: InvalidSchema) -> Error {
        Code::InvalidSchema.with(format!("Invalid schema: {error}"))
    }
}
