//! `jsonpath`, kept as `$."a"?(@ > 1)`. Its binary form is that text after a version.

use super::network::invalid_binary;
use super::{CanonicalText, PgType};
use crate::json_path::parse;

const VERSION: u8 = 1;

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |text, _, _| Ok(parse(text)?.to_string()),
    from_binary: |bytes, _| match bytes {
        [VERSION, text @ ..] => Ok(parse(crate::utf8(text)?)?.to_string()),
        _ => Err(invalid_binary(&PgType::JsonPath)),
    },
    write_binary: |text, out| {
        out.extend([VERSION].into_iter().chain(text.bytes()));
        Ok(())
    },
    order_key: None,
};
