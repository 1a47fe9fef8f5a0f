//! Inner loops in vector instructions, which are chosen at run time: SSE2 to AVX-512 on x86-64, and NEON on AArch64.
//!
//! A kernel is a method of [`Kernels`] over plain slices. Its vector loop takes whole vectors from the start, and its scalar twin takes
//! the rest. With [`Kernels::SCALAR`] the twin takes everything. Only the optional modules `arrays` and `texts` know of Arrow and NULL.
//!
//! Invariants
//! - A kernel gives the same result with every instruction set, so an answer does not depend on the machine.
//! - No kernel is generic or inlined into its caller. This crate is optimized in debug builds too, and its callers are not.
//! - A mask has one bit for each value, least significant first, as in Arrow. The bits behind the last value are zero.

use fearless_simd::Level;

/// Runs a vector loop, which returns how many values it has taken.
macro_rules! vectors {
    ($kernels:expr, $simd:pat => $body:expr) => {
        match $kernels.0 {
            Some(level) => fearless_simd::dispatch!(level, $simd => $body),
            None => 0,
        }
    };
}

#[cfg(feature = "arrow")]
pub mod arrays;
mod compact;
mod compare;
mod decode;
mod filter;
mod hash;
mod numerics;
mod round;
mod sum;
#[cfg(test)]
mod tests;
#[cfg(feature = "arrow")]
pub mod texts;

pub use compact::Compact;
pub use hash::hash;
pub use numerics::UNREAD;

/// The kernels of one instruction set.
#[derive(Debug, Clone, Copy)]
pub struct Kernels(Option<Level>);

impl Kernels {
    pub const SCALAR: Kernels = Kernels(None);

    /// The widest instructions that this processor has.
    pub fn best() -> Kernels {
        Kernels(Some(Level::new()))
    }

    /// Every vector instruction set that this processor has, by name, the widest last.
    pub fn available() -> Vec<(&'static str, Kernels)> {
        let best = Level::new();
        #[cfg(target_arch = "x86_64")]
        let levels = [
            ("SSE2", best.as_sse2().map(Level::Sse2)),
            ("SSE4.2", best.as_sse4_2().map(Level::Sse4_2)),
            ("AVX2", best.as_avx2().map(Level::Avx2)),
            ("AVX-512", best.as_avx512().map(Level::Avx512)),
        ];
        #[cfg(not(target_arch = "x86_64"))]
        let levels = [(if cfg!(target_arch = "aarch64") { "NEON" } else { "portable" }, Some(best))];
        levels.into_iter().filter(|(_, level)| level.is_some()).map(|(name, level)| (name, Kernels(level))).collect()
    }
}
