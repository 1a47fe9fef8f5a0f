//! Functions of `bytea` and of bit strings, and the encodings, digests, hashes and sizes of bytes.

mod bit_strings;
mod bits;
mod crypto;
mod encoding;
pub mod hash;
mod passwords;
mod size;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [
        bit_strings::functions(),
        bits::functions(),
        crypto::functions(),
        passwords::functions(),
        encoding::functions(),
        hash::functions(),
        size::functions(),
    ]
    .concat()
}
