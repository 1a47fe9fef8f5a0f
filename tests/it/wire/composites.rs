//! Values of composite types in binary, which parameters, results and COPY share.

use crate::cluster::Server;
use tokio_postgres::types::Kind;

fn words(all: &[i32]) -> Vec<u8> {
    all.iter().flat_map(|word| word.to_be_bytes()).collect()
}

/// A binary COPY of one value.
fn copy_of(value: &[i32]) -> Vec<u8> {
    [
        b"PGCOPY\n\xff\r\n\0".to_vec(),
        words(&[0, 0]),
        vec![0, 1],
        words(&[4 * value.len() as i32]),
        words(value),
        vec![0xff, 0xff],
    ]
    .concat()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_row_has_the_type_and_the_length_of_each_field() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run("CREATE TYPE visit AS (guests int, note text, day date); CREATE TABLE t (v visit)").await;
    let statement = session.client.prepare("INSERT INTO t VALUES ($1)").await.unwrap();
    let Kind::Composite(fields) = statement.params()[0].kind() else { panic!("the driver finds no fields") };
    assert_eq!(fields.iter().map(|field| field.type_().name()).collect::<Vec<_>>(), ["int4", "text", "date"]);

    let good = [3, 23, 4, 7, 25, -1, 1082, 4, 1];
    let cases: [(&[i32], Option<&str>); 4] = [
        (&good, None),
        (&[2, 23, -1, 25, -1], Some("42804")),
        (&[3, 700, 4, 7, 25, -1, 1082, -1], Some("42804")),
        (&[3, 23, -1, 25, -1, 1082, -1, 0], Some("22P03")),
    ];
    for (value, code) in cases {
        let error = session.copy_in("COPY t FROM STDIN (FORMAT binary)", copy_of(value)).await.err();
        assert_eq!(error.as_ref().map(|error| error.code().unwrap().code()), code, "{value:?}");
    }
    assert_eq!(session.lines("TABLE t").await, ["(7,,2000-01-02)"]);
    assert_eq!(session.copy_out("COPY t TO STDOUT (FORMAT binary)").await, copy_of(&good));
}
