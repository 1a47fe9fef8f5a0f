//! Who may come in, as files say it: `tls` the key and certificates that this process shows, read again when they change ·
//! `certificates` makes them · `configuration` the files that PostgreSQL's users know · `postgres_conf` reads one of them.

mod certificates;
mod configuration;
mod postgres_conf;
mod tls;

pub use certificates::{CertCommand, run as certificates};
pub use configuration::{Files, callers, password, watch};
pub use postgres_conf::{flags, read as settings};
pub use tls::{MemberTls, SqlTls, TlsFiles};
