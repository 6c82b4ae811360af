//! The lifetime of a certificate that a node uses.

/// Times are seconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateValidity {
    /// The end of its lifetime. It comes first, so that the earliest sorts first.
    pub not_after_s: i64,
    /// The start of its lifetime.
    pub not_before_s: i64,
    /// Its distinguished name.
    pub subject: String,
    /// Whether it is in a trust store, and not in a key store.
    pub is_trusted: bool,
}
