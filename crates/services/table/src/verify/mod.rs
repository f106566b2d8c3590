//! Compares rows with records.
