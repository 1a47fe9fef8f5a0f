//! The binary. Cargo compiles it again after every commit, so it only tells the crate `program` which commit that is.

use std::process::ExitCode;

fn main() -> ExitCode {
    program::main(env!("SERIATIM_BUILD"))
}
