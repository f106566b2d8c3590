//! The definition of a configuration key: one row of the key table.
//!
//! The attributes are those of Kafka's `ConfigDef.ConfigKey` (`KafkaConfig.configDef`, `LogConfig.configDefCopy`,
//! `GroupConfig`, `ClientMetricsConfigs`), plus Chronik's level of support for the key.

/// The type of a value, as DescribeConfigs reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// 32 bits, signed.
    Int,
    /// 64 bits, signed.
    Long,
    /// 16 bits, signed.
    Short,
    /// A floating-point number.
    Double,
    /// Text.
    String,
    /// A comma-separated list of strings. Duplicates are dropped.
    List,
    /// A sensitive string that is never displayed.
    Password,
    /// The name of a Java class. Chronik loads none, but recognizes some of Kafka's own class names.
    Class,
}

impl Kind {
    /// The number of the type in DescribeConfigs responses (`DescribeConfigsResponse.ConfigType`).
    pub fn code(self) -> i8 {
        match self {
            Kind::Boolean => 1,
            Kind::String => 2,
            Kind::Int => 3,
            Kind::Short => 4,
            Kind::Long => 5,
            Kind::Double => 6,
            Kind::List => 7,
            Kind::Class => 8,
            Kind::Password => 9,
        }
    }

    /// Kafka's name of the type in error texts, such as `INT`.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Boolean => "BOOLEAN",
            Kind::Int => "INT",
            Kind::Long => "LONG",
            Kind::Short => "SHORT",
            Kind::Double => "DOUBLE",
            Kind::String => "STRING",
            Kind::List => "LIST",
            Kind::Password => "PASSWORD",
            Kind::Class => "CLASS",
        }
    }
}

/// What a key configures. The same name may exist in two scopes (`compression.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Scope {
    /// A node: `server.properties` and the broker resource of the config APIs.
    Broker,
    /// One topic.
    Topic,
    /// One group.
    Group,
    /// One client metrics subscription.
    ClientMetrics,
}

impl Scope {
    /// Returns the scope's name as it appears in error messages.
    pub fn word(self) -> &'static str {
        match self {
            Scope::Broker => "broker",
            Scope::Topic => "topic",
            Scope::Group => "group",
            Scope::ClientMetrics => "client metrics",
        }
    }
}

/// The kind of resource whose overrides are altered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// A topic.
    Topic,
    /// One broker.
    Broker,
    /// All brokers (the broker resource with an empty name).
    AllBrokers,
    /// A group.
    Group,
    /// A client metrics subscription.
    ClientMetrics,
}

impl Resource {
    /// Returns the scope of the keys that this resource accepts.
    pub fn scope(self) -> Scope {
        match self {
            Resource::Topic => Scope::Topic,
            Resource::Broker | Resource::AllBrokers => Scope::Broker,
            Resource::Group => Scope::Group,
            Resource::ClientMetrics => Scope::ClientMetrics,
        }
    }
}

/// How a broker key can be updated (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum UpdateMode {
    /// Only by a restart.
    ReadOnly,
    /// While running, for one broker at a time.
    PerBroker,
    /// While running, for one broker or for all.
    ClusterWide,
}

impl UpdateMode {
    /// Returns Kafka's name for the mode.
    pub fn name(self) -> &'static str {
        match self {
            UpdateMode::ReadOnly => "read-only",
            UpdateMode::PerBroker => "per-broker",
            UpdateMode::ClusterWide => "cluster-wide",
        }
    }
}

/// The importance that Kafka's documentation gives a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Importance {
    /// Relevant for most installations.
    High,
    /// Relevant for some installations.
    Medium,
    /// Rarely relevant.
    Low,
}

impl Importance {
    /// Returns Kafka's name for the level.
    pub fn name(self) -> &'static str {
        match self {
            Importance::High => "high",
            Importance::Medium => "medium",
            Importance::Low => "low",
        }
    }
}

/// Which values are allowed beyond the type. Numbers are inclusive bounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Valid {
    /// Any value of the type.
    Any,
    /// An integer with a lower bound.
    Min(i64),
    /// An integer range.
    Range(i64, i64),
    /// A floating-point range.
    RangeF(f64, f64),
    /// 1 to 9, or -1 for the codec's default level.
    GzipLevel,
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// One of these strings, ignoring case.
    OneOfAnyCase(&'static [&'static str]),
    /// A possibly empty list of non-empty strings.
    Texts,
    /// Like [`Valid::Texts`], with at least one element.
    SomeTexts,
    /// A non-empty list of these strings.
    ListOf(&'static [&'static str]),
    /// A possibly empty list of these strings.
    ListOfOrEmpty(&'static [&'static str]),
    /// Text that is not empty.
    NonEmpty,
    /// `*`, or a list of `partition:broker`.
    ThrottledReplicas,
    /// `latest`, `earliest` or `by_duration:` and an ISO 8601 duration.
    ShareOffsetReset,
    /// The rules of a [`TopicPolicy`](crate::TopicPolicy).
    TopicRules,
    /// The entries of [`ClientRacks`](crate::ClientRacks).
    ClientRacks,
    /// A [`Declaration`](crate::Declaration).
    Columns,
}

/// Chronik's level of support for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// The key takes effect: as in Kafka, unless it is one of Chronik's own.
    Acts,
    /// The key is accepted but has no effect, because Chronik lacks the mechanism that it tunes. The string explains
    /// why.
    NoMeaning(&'static str),
    /// The key needs the unimplemented feature given by the string. A non-default value causes a warning in a file,
    /// and is rejected as a dynamic change.
    NotYet(&'static str),
    /// Like [`Support::NotYet`], but running without the feature would be unsafe, so a non-default value is an error in
    /// a file too. Kafka's built-in OAuth classes are the exception.
    Refused(&'static str),
}

/// The definition of a configuration key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Key {
    /// The name in files and requests.
    pub name: &'static str,
    /// The kind of resource that the key configures.
    pub scope: Scope,
    /// The type of its value.
    pub kind: Kind,
    /// The default value, as text; `None` is Kafka's null.
    pub default: Option<&'static str>,
    /// Which values are allowed.
    pub valid: Valid,
    /// The key's importance in Kafka's documentation.
    pub importance: Importance,
    /// How the key can be updated. Topic, group and client-metrics keys are always dynamic
    /// ([`UpdateMode::ClusterWide`]).
    pub update: UpdateMode,
    /// True for the keys that Kafka does not document, and for some of Chronik's own. DescribeConfigs mostly omits such
    /// a key unless it is set, and the reference page omits it unless it takes effect.
    pub internal: bool,
    /// Chronik's level of support for the key.
    pub support: Support,
    /// A one-line description.
    pub doc: &'static str,
}

impl Key {
    /// Whether the key can be changed while a node runs.
    pub fn is_dynamic(&self) -> bool {
        self.update != UpdateMode::ReadOnly
    }

    /// Whether the value must never be shown: passwords.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Returns a value as it may be shown: `None` for a password, and otherwise without the passwords in its URLs.
    pub fn shown(&self, value: &str) -> Option<String> {
        (!self.is_sensitive()).then(|| hide_url_passwords(value))
    }
}

/// Replaces the password of each `scheme://user:password@host` in a text.
pub fn hide_url_passwords(text: &str) -> String {
    let hide = |rest: &str| {
        // A password may contain an unescaped slash. So everything up to the last `@` is hidden, even if that is too
        // much.
        let url = &rest[..rest.find(|next: char| next.is_whitespace() || next == '?').unwrap_or(rest.len())];
        let at = url.rfind('@')?;
        let colon = url[..at].find(':').filter(|colon| !url[..*colon].contains('/'))?;
        Some(format!("{}:[hidden]{}", &rest[..colon], &rest[at..]))
    };
    let mut parts = text.split("://");
    let first = parts.next().map(str::to_owned);
    let parts: Vec<_> =
        first.into_iter().chain(parts.map(|rest| hide(rest).unwrap_or_else(|| rest.to_owned()))).collect();
    parts.join("://")
}
