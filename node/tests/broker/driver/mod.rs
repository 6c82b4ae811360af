//! The driver with a machine of a few lines: real sockets, real files, real signals.

mod dialling;
mod signals;
mod sockets;
mod toy;
