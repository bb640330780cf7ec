//! `json_path` of the shared targets, for libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    (mayfly_fuzz::find("json_path").expect("it is one of them").run)(data);
});
