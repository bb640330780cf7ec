//! Many keys that no client touches again: if they are wrong at the end, a snapshot is at fault.

use crate::client::{Client, Value};

const PREFILLED: usize = 20_000;

pub fn write(port: u16) {
    let set = |number: usize| format!("SET {} {:.<100}", prefilled(number), number);
    let mut client = Client::connect(port);
    for first in (0..PREFILLED).step_by(1000) {
        let commands: Vec<String> = (first..first + 1000).map(set).collect();
        assert!(client.pipeline(&commands).unwrap().iter().all(|reply| *reply == Value::ok()));
    }
}

fn prefilled(number: usize) -> String {
    format!("prefilled:{number}")
}

pub fn check(port: u16) {
    let mut client = Client::connect(port);
    for first in (0..PREFILLED).step_by(1000) {
        let numbers = first..first + 1000;
        let commands: Vec<String> =
            numbers.clone().map(|number| format!("GET {}", prefilled(number))).collect();
        for (number, reply) in numbers.zip(client.pipeline(&commands).unwrap()) {
            assert_eq!(reply, Value::bulk(&format!("{number:.<100}")), "{number} at {port}");
        }
    }
}
