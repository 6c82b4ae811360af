//! Request and response frames: decoding never panics, hangs or exhausts memory.

#![no_main]

use bytes::Bytes;
use seedlog_core::protocol::{
    DecodeLimits, Listener, consumer, decode_request, decode_response, frame_len,
    messages::{FetchRequestData, MetadataRequestData},
};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Some((&selector, frame)) = input.split_first() {
        decode(selector, &Bytes::copy_from_slice(frame));
    }
});

fn decode(selector: u8, frame: &Bytes) {
    if let Some(Ok(len)) = frame.first_chunk().map(|prefix| frame_len(*prefix, 1024)) {
        assert!(len <= 1024);
    }
    let version = i16::from(selector >> 3);
    match selector & 7 {
        0 => drop(decode_response::<MetadataRequestData>(version, frame)),
        1 => drop(decode_response::<FetchRequestData>(version, frame)),
        2 => drop((
            consumer::decode_subscription(frame),
            consumer::decode_assignment(frame),
        )),
        3 | 4 => request(frame, Listener::Controller),
        _ => request(frame, Listener::Broker),
    }
}

fn request(frame: &Bytes, listener: Listener) {
    if let Ok(request) = decode_request(frame, &DecodeLimits::new(listener)) {
        assert!(request.body.api().serves_on(listener));
    }
}
