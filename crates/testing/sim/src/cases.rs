//! Counters for the situations that a scenario is meant to cause, so that a test can tell that they occur.

/// Defines the enum `Case`, and `Cases`, which counts each of its variants.
macro_rules! cases {
    ($($name:ident = $text:literal,)*) => {
        /// A situation that is counted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Case {
            $(#[doc = concat!("Counts ", $text, ".")] $name,)*
        }

        const NAMES: &[&str] = &[$($text,)*];

        /// How often each [`Case`] occurred.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Cases(pub [u64; NAMES.len()]);

        impl Cases {
            /// Counts `times` occurrences.
            pub fn count(&mut self, case: Case, times: usize) {
                self.0[case as usize] += times as u64;
            }

            /// Adds other counts.
            pub fn add(&mut self, other: &Cases) {
                self.0.iter_mut().zip(other.0).for_each(|(sum, more)| *sum += more);
            }
        }

        impl std::fmt::Display for Cases {
            /// Writes a comma and a count for each case, or nothing if none occurred.
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                if *self == Cases::default() {
                    return Ok(());
                }
                self.0.iter().zip(NAMES).try_for_each(|(count, name)| write!(f, ", {count} {name}"))
            }
        }
    };
}

pub(crate) use cases;
