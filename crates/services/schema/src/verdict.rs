//! The findings of a comparison of two schemas: incompatibilities and hazards.

/// A reason why a reader's schema cannot read what a writer's schema allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// Confluent's name of the rule, such as `TYPE_MISMATCH`. Tools search messages for it. Empty where
    /// Confluent reports no rule: for an Avro field whose aliases match several fields.
    pub kind: &'static str,
    /// The field or type concerned, as its author would write it, such as `Order.lines[].price`.
    pub path: String,
    /// What differs, in terms of "the reader's schema" and "the writer's schema".
    pub problem: String,
    /// Data that the writer may write and the reader fails on, as JSON, if an example is known.
    pub example: Option<String>,
    /// How to make the change compatible.
    pub remedy: String,
}

/// A change that passes the compatibility rules, although readers would get wrong values or refuse old records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hazard {
    /// The name of the rule, such as `DECIMAL_SCALE_CHANGED`.
    pub kind: &'static str,
    /// The field or type concerned.
    pub path: String,
    /// What happens to the data, with an example.
    pub problem: String,
}
