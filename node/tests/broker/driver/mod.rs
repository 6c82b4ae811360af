//! Tests the I/O driver with a toy state machine, on real sockets, files and signals.

mod outbound;
mod signals;
mod sockets;
mod toy;
