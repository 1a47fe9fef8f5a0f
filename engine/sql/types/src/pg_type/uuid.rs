//! `uuid`, kept in lower case and with hyphens.

use super::CanonicalText;
use crate::plain::{fixed, parse_uuid, uuid_text};
use proto::Error;

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |text, _, _| Ok(uuid_text(&parse_uuid(text)?)),
    from_binary: |bytes, _| Ok(uuid_text(&fixed(bytes)?)),
    write_binary: |text, out| parse_uuid(text).map(|id| out.extend(id)).map_err(|error| Error::internal(error.message)),
    order_key: None,
};
