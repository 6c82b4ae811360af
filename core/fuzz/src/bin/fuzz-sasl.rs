//! PLAIN and SCRAM messages and JAAS entries: parsing never panics or hangs.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _accepted = seedlog_core::security::parse_untrusted(input);
});
