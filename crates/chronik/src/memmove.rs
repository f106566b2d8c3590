//! `memcpy` and `memmove` for the static binary on x86-64.
//!
//! musl copies with `rep movs`, whose start alone takes longer than moving a small struct. Rust moves many of those, and
//! a failover spent a tenth of its time there. These definitions keep the linker from taking musl's.
#![allow(
    unsafe_code,
    reason = "the routine cannot be written in Rust, which would compile it to calls of itself"
)]

// Arguments: rdi is the destination, rsi the source, rdx the length. Up to 64 bytes, all is read before anything is
// written, as two pieces that may overlap. The loops read the piece at their far end first, and write it last.
std::arch::global_asm!(
    ".section .text.chronik_memmove,\"ax\",@progbits",
    ".p2align 4",
    ".globl chronik_memmove",
    #[cfg(target_env = "musl")]
    ".globl memcpy, memmove; memcpy: memmove:",
    "chronik_memmove:
        mov rax, rdi
        cmp rdx, 16; jb 3f
        cmp rdx, 64; ja 6f
        movups xmm0, [rsi]; movups xmm1, [rsi + rdx - 16]
        cmp rdx, 32; jbe 2f
        movups xmm2, [rsi + 16]; movups xmm3, [rsi + rdx - 32]
        movups [rdi + 16], xmm2; movups [rdi + rdx - 32], xmm3
    2:  movups [rdi], xmm0; movups [rdi + rdx - 16], xmm1
        ret
    3:  cmp edx, 8; jb 4f
        mov rcx, [rsi]; mov r8, [rsi + rdx - 8]
        mov [rdi], rcx; mov [rdi + rdx - 8], r8
        ret
    4:  cmp edx, 4; jb 5f
        mov ecx, [rsi]; mov r8d, [rsi + rdx - 4]
        mov [rdi], ecx; mov [rdi + rdx - 4], r8d
        ret
    5:  test edx, edx; jz 9f
        mov r9, rdx; shr r9, 1
        movzx ecx, byte ptr [rsi]; movzx r8d, byte ptr [rsi + r9]; movzx r10d, byte ptr [rsi + rdx - 1]
        mov [rdi], cl; mov [rdi + r9], r8b; mov [rdi + rdx - 1], r10b
    9:  ret
    6:  mov rcx, rdi; sub rcx, rsi
        cmp rcx, rdx; jb 8f
        cmp rdx, 2048; jb 7f
        neg rcx; cmp rcx, 64; jb 7f
        mov rcx, rdx; rep movsb
        ret
    7:  movups xmm2, [rsi + rdx - 32]; movups xmm3, [rsi + rdx - 16]
        sub rdx, 32; xor ecx, ecx
    22: movups xmm0, [rsi + rcx]; movups xmm1, [rsi + rcx + 16]
        movups [rdi + rcx], xmm0; movups [rdi + rcx + 16], xmm1
        add rcx, 32; cmp rcx, rdx; jb 22b
        movups [rdi + rdx], xmm2; movups [rdi + rdx + 16], xmm3
        ret
    8:  movups xmm2, [rsi]; movups xmm3, [rsi + 16]
    23: movups xmm0, [rsi + rdx - 16]; movups xmm1, [rsi + rdx - 32]
        movups [rdi + rdx - 16], xmm0; movups [rdi + rdx - 32], xmm1
        sub rdx, 32; cmp rdx, 32; ja 23b
        movups [rdi], xmm2; movups [rdi + 16], xmm3
        ret",
    ".text",
);

#[cfg(test)]
mod tests {
    unsafe extern "C" {
        fn chronik_memmove(to: *mut u8, from: *const u8, len: usize) -> *mut u8;
    }

    #[test]
    fn every_length_is_moved_over_every_overlap() {
        let before: Vec<u8> = (0..9000_u32).map(|at| (at % 251) as u8).collect();
        for len in (0..200).chain([2047, 2048, 2049, 2900]) {
            for to in (2930..3070).chain([0, 6000]) {
                let mut expected = before.clone();
                #[expect(clippy::manual_memcpy, reason = "with musl, that would call the code under test")]
                for at in 0..len {
                    expected[to + at] = before[3000 + at];
                }
                let mut moved = before.clone();
                let start = moved.as_mut_ptr();
                // SAFETY: both ranges lie within `moved`.
                let returned = unsafe { chronik_memmove(start.add(to), start.add(3000), len) };
                assert!(moved == expected && returned == start.wrapping_add(to), "{len} bytes to {to}");
            }
        }
    }
}
