//! Tests of the values that columns get.
