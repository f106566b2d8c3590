//! Deterministic randomness for decisions: the caller puts a random [`Seed`] into the command, and the decision derives
//! all its random values from it.

use uuid::Uuid;

/// 128 random bits, drawn for one command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Seed(pub u128);

/// A deterministic random number generator (splitmix64, alternating between the seed's two halves).
pub struct Random {
    halves: [u64; 2],
    turn: usize,
}

impl Random {
    /// Starts from a seed.
    pub fn new(seed: Seed) -> Self {
        Random { halves: [seed.0 as u64, (seed.0 >> 64) as u64], turn: 0 }
    }

    /// The next 64 bits.
    pub fn bits(&mut self) -> u64 {
        let half = &mut self.halves[self.turn];
        self.turn ^= 1;
        *half = half.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = *half;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`, which must not be 0. The modulo bias is negligible for the small bounds used
    /// here.
    pub fn below(&mut self, bound: usize) -> usize {
        (self.bits() % bound as u64) as usize
    }

    /// Returns a random version 4 UUID (RFC 4122). Like Kafka's ids, it is never a reserved value and its text form
    /// never starts with a dash, which command lines would take for an option
    /// (`org.apache.kafka.common.Uuid.randomUuid`).
    pub fn id(&mut self) -> Uuid {
        loop {
            let bits = (u128::from(self.bits()) << 64) | u128::from(self.bits());
            let id = uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid();
            // In base64url, the first character is '-' if the first six bits are 62.
            if id.as_bytes()[0] >> 2 != 62 {
                return id;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_numbers() {
        let draw = |seed| {
            let mut random = Random::new(Seed(seed));
            (random.bits(), random.below(10), random.id())
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
    }

    #[test]
    fn no_id_starts_with_a_dash() {
        let mut random = Random::new(Seed(1));
        assert!((0..10_000).all(|_| !chronik_types::uuid_to_text(random.id()).starts_with('-')));
    }
}
