//! Fuzzes `:authority` repair on a whole HTTP/2 byte stream, and gRPC decompression.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    batond::api::transport::fuzz::connection(input);
    batond::api::grpc::fuzz_gzip(input);
});
