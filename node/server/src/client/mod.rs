//! Kafka clients on tokio. Applications start at [`connect`]; [`Driver`] runs one of the core's client machines on real sockets.

mod link_files;
pub mod schemas;

#[doc(inline)]
pub use seedlog_net::client::*;

pub(crate) use self::link_files::LinkFiles;
