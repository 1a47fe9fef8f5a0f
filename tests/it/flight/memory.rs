//! Messages that ask for more memory than there is.

use super::{numbers, start};
use arrow::ipc::CompressionType;
use arrow::ipc::writer::IpcWriteOptions;
use arrow_flight::FlightDescriptor;
use arrow_flight::encode::FlightDataEncoderBuilder;
use futures::{TryStreamExt, stream};
use tonic::Request;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_compressed_batch_is_counted_before_it_is_decompressed() {
    let (_cluster, mut client) = start().await;
    client.update("CREATE TABLE t (id bigint, name text)", None).await.unwrap();
    let options = IpcWriteOptions::default().try_with_compression(Some(CompressionType::LZ4_FRAME)).unwrap();
    let path = FlightDescriptor::new_path(["postgres", "public", "t"].map(str::to_owned).to_vec());
    let encoder = FlightDataEncoderBuilder::new().with_options(options).with_flight_descriptor(Some(path));
    let honest = encoder.build(stream::iter([Ok(numbers(0..1000))])).try_collect::<Vec<_>>().await.unwrap();

    // The first buffer of a batch begins with its decompressed size.
    let mut inflated = honest.clone();
    let batch = inflated.last_mut().unwrap();
    batch.data_body = [&(1_i64 << 40).to_le_bytes()[..], &batch.data_body[8..]].concat().into();
    let refused = client.service.do_put(Request::new(stream::iter(inflated))).await.err().unwrap();
    assert!(refused.message().ends_with("[54000]"), "{refused:?}");

    client.service.do_put(Request::new(stream::iter(honest))).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 1000);
}
