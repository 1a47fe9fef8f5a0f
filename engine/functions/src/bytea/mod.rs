//! Functions of `bytea`, and the encodings, digests and hashes of bytes.

mod bits;
mod crypto;
mod encoding;
pub mod hash;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [bits::functions(), crypto::functions(), encoding::functions(), hash::functions()].concat()
}
