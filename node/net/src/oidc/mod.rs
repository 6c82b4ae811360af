//! Requests to an OAuth issuer.

mod endpoint;
mod tokens;

pub use self::{
    endpoint::{Endpoint, Form, Http},
    tokens::TokenSource,
};
