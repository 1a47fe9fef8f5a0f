//! Record batches that a client has compressed. Each buffer begins with its size, and Arrow decompresses no more than that.

use arrow::ipc::root_as_message;
use arrow_flight::FlightData;
use arrow_flight::error::FlightError;
use proto::budget::WRITES;

/// Returns a check for the messages of one call, which charges their decompressed size before they are decoded. A dictionary stays
/// charged until the check is dropped, and a batch until the next message.
pub(super) fn charging() -> impl FnMut(FlightData) -> Result<FlightData, FlightError> + Send {
    let (mut memory, mut batch_bytes) = (WRITES.empty_charge(), 0);
    move |data| {
        memory.shrink(std::mem::take(&mut batch_bytes));
        if let Some((bytes, is_dictionary)) = decompressed_bytes(&data) {
            memory.grow(bytes).map_err(|error| FlightError::ExternalError(Box::new(error)))?;
            batch_bytes = if is_dictionary { 0 } else { bytes };
        }
        Ok(data)
    }
}

/// Also tells whether the message is a dictionary. `None` if it is not compressed, or if the decoder is going to refuse it.
fn decompressed_bytes(data: &FlightData) -> Option<(usize, bool)> {
    let message = root_as_message(&data.data_header).ok()?;
    let dictionary = message.header_as_dictionary_batch().and_then(|dictionary| dictionary.data());
    let batch = dictionary.or(message.header_as_record_batch())?;
    batch.compression()?;
    let sizes = batch.buffers()?.iter().filter(|buffer| buffer.length() != 0).filter_map(|buffer| {
        let size = data.data_body.get(usize::try_from(buffer.offset()).ok()?..)?.first_chunk::<8>()?;
        usize::try_from(i64::from_le_bytes(*size)).ok()
    });
    Some((sizes.fold(0, usize::saturating_add), dictionary.is_some()))
}
