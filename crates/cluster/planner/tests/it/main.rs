//! Tests of the planner: cases by hand, properties of every plan, and a comparison with an exact solver.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod cases;
mod place;
mod properties;
mod solver;
mod support;
