//! CRC-32C (Castagnoli) over a batch: everything from the attributes to the end.
//!
//! Offset, length, leader epoch and magic are outside it, so that a leader may write base offset and epoch
//! without touching the body. CRCs are linear, so a change within the header needs no second pass over the body.

/// The Castagnoli polynomial, reflected: the coefficient of x^31 is the lowest bit.
const POLYNOMIAL: u32 = 0x82F6_3B78;
/// x^0 and x^8 in the same notation.
const ONE: u32 = 1 << 31;
const X_TO_THE_8TH: u32 = 1 << 23;

/// CRC-32C of `bytes`.
pub(super) fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Returns a digest for computing a CRC-32C incrementally.
pub fn crc_digest() -> crc_fast::Digest {
    crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi)
}

/// Returns four hexadecimal digits that distinguish a record from nearly all others, and stay the same when it is
/// copied. More digits would let a reader confirm a guess at the record's content.
pub fn fingerprint(timestamp: chronik_types::Millis, key: Option<&[u8]>, value: Option<&[u8]>) -> String {
    let mut digest = crc_digest();
    for part in [Some(&timestamp.0.to_be_bytes()[..]), key, value] {
        digest.update(part.unwrap_or_default());
    }
    format!("{:04x}", digest.finalize() as u16)
}

/// CRC-32C of `a ++ b`.
pub(super) fn crc32c_of_both(a: &[u8], b: &[u8]) -> u32 {
    let mut digest = crc_digest();
    digest.update(a);
    digest.update(b);
    digest.finalize() as u32
}

/// The CRC of `new ++ body`, given that of `old ++ body`, where `old` and `new` have the same length, `old_crc` and
/// `new_crc` are their own CRCs, and the body has `body_len` bytes.
pub(super) fn replace_prefix(whole: u32, old_crc: u32, new_crc: u32, body_len: usize) -> u32 {
    // crc(a ++ b) is crc(a) * x^(8 * len b) + crc(b), and addition is xor: the body's own CRC cancels out.
    whole ^ multiply(x_to_the_8th_times(body_len), old_crc ^ new_crc)
}

/// Finds the single flipped bit in `len` bytes that changes their CRC by `difference`. Returns the byte index and the
/// bit index, or `None` if no single bit flip explains the difference.
pub fn single_bit(difference: u32, len: usize) -> Option<(usize, u32)> {
    // Flipping a bit changes the CRC by the register's lowest bit, shifted once for the flipped bit and once for each
    // bit after it.
    let mut shifted = 1u32;
    for behind in 1..=8 * len {
        shifted = (shifted >> 1) ^ if shifted & 1 == 1 { POLYNOMIAL } else { 0 };
        if shifted == difference {
            let bytes = behind.div_ceil(8);
            return Some((len - bytes, (8 * bytes - behind) as u32));
        }
    }
    None
}

/// x^(8n) modulo the polynomial: the product of the powers for the bits of n.
fn x_to_the_8th_times(n: usize) -> u32 {
    let mut power = ONE;
    for (bit, &factor) in X_TO_THE_8TH_TIMES_2_TO_THE.iter().enumerate() {
        if n >> bit & 1 == 1 {
            power = multiply(power, factor);
        }
    }
    power
}

/// x^(8 * 2^k) for each k: enough for any body, whose length is an i32.
const X_TO_THE_8TH_TIMES_2_TO_THE: [u32; 31] = {
    let mut powers = [X_TO_THE_8TH; 31];
    let mut k = 1;
    while k < powers.len() {
        powers[k] = multiply(powers[k - 1], powers[k - 1]);
        k += 1;
    }
    powers
};

/// a * b modulo the polynomial.
const fn multiply(a: u32, b: u32) -> u32 {
    let mut product = 0;
    let mut term = b;
    let mut bit = 32;
    while bit > 0 {
        bit -= 1;
        // Use masks instead of branches, because the bits are unpredictable.
        product ^= term & (a >> bit & 1).wrapping_neg();
        term = (term >> 1) ^ (POLYNOMIAL & (term & 1).wrapping_neg());
    }
    product
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_value_of_the_catalogue() {
        assert_eq!(crc32c(b"123456789"), 0xE306_9283);
    }

    proptest::proptest! {
            #[test]
            fn a_prefix_is_replaced_without_its_body(old: [u8; 40], new: [u8; 40], body: Vec<u8>) {
    let whole = crc32c(&[&old[..], &body].concat());
    let expected = crc32c(&[&new[..], &body].concat());
                proptest::prop_assert_eq!(
                    replace_prefix(whole, crc32c(&old), crc32c(&new), body.len()),
                    expected
                );
            }
        }
}
