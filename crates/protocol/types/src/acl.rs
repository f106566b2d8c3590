//! The enums of Kafka's ACL model, with their wire codes: resource types, pattern types, operations and permissions.

use std::fmt;

macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident { $($(#[$each:meta])* $variant:ident = $code:literal, $word:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[$each])* $variant,)*
        }

        impl $name {
            /// All variants, in the order of their wire codes.
            pub const ALL: &'static [$name] = &[$($name::$variant),*];

            /// Returns Kafka's wire code.
            pub fn code(self) -> i8 {
                match self {
                    $($name::$variant => $code,)*
                }
            }

            /// Returns the variant with this wire code. Returns `None` for any other code, including Kafka's UNKNOWN
            /// and ANY.
            pub fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some($name::$variant),)*
                    _ => None,
                }
            }

            /// Returns Kafka's name for the variant.
            pub fn word(self) -> &'static str {
                match self {
                    $($name::$variant => $word,)*
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.word())
            }
        }
    };
}

numbered! {
    /// The kind of resource that an ACL protects (`ResourceType`).
    ResourceType {
        /// A topic.
        Topic = 2, "TOPIC";
        /// A group of any kind.
        Group = 3, "GROUP";
        /// The cluster.
        Cluster = 4, "CLUSTER";
        /// A transactional producer.
        TransactionalId = 5, "TRANSACTIONAL_ID";
        /// A delegation token.
        DelegationToken = 6, "DELEGATION_TOKEN";
        /// A user on whose behalf others request delegation tokens.
        User = 7, "USER";
    }
}

numbered! {
    /// How an ACL matches resource names (`PatternType`).
    PatternType {
        /// Matches the exact name; `*` matches every name.
        Literal = 3, "LITERAL";
        /// Matches every name with the given prefix.
        Prefixed = 4, "PREFIXED";
    }
}

numbered! {
    /// An operation on a resource (`AclOperation`).
    Operation {
        /// Every operation.
        All = 2, "ALL";
        /// Read records, or take part in a group.
        Read = 3, "READ";
        /// Write records.
        Write = 4, "WRITE";
        /// Create the resource.
        Create = 5, "CREATE";
        /// Delete the resource or its contents.
        Delete = 6, "DELETE";
        /// Alter the resource.
        Alter = 7, "ALTER";
        /// Describe the resource.
        Describe = 8, "DESCRIBE";
        /// Send inter-broker and controller requests.
        ClusterAction = 9, "CLUSTER_ACTION";
        /// Describe the resource's configuration.
        DescribeConfigs = 10, "DESCRIBE_CONFIGS";
        /// Alter the resource's configuration.
        AlterConfigs = 11, "ALTER_CONFIGS";
        /// Write as an idempotent producer.
        IdempotentWrite = 12, "IDEMPOTENT_WRITE";
        /// Create delegation tokens for another user.
        CreateTokens = 13, "CREATE_TOKENS";
        /// Describe tokens of another user.
        DescribeTokens = 14, "DESCRIBE_TOKENS";
        /// Prepare a transaction that another coordinator completes.
        TwoPhaseCommit = 15, "TWO_PHASE_COMMIT";
    }
}

numbered! {
    /// Whether an ACL allows or denies the operation (`AclPermissionType`).
    Permission {
        /// The operation is denied.
        Deny = 2, "DENY";
        /// The operation is allowed.
        Allow = 3, "ALLOW";
    }
}
