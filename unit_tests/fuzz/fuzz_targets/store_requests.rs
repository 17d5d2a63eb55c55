//! Drives `unit_tests::properties::store_requests`.

#![no_main]

use libfuzzer_sys::fuzz_target;
use unit_tests::properties::store_requests::TARGET;

fuzz_target!(|bytes: &[u8]| drop((TARGET.check)(bytes)));
