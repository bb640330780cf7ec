//! The first two releases wrote no files. Their data could be saved only with DUMP, so their
//! backups are lists of RESTORE commands, as `redis-cli --pipe` takes them.

use std::fs;

use crate::client::{Client, Value, encode};

const DATABASES: usize = 16;

pub fn save(client: &mut Client, folder: &str) {
    let mut commands = encode(&[b"FUNCTION", b"RESTORE", &bytes(client.call("FUNCTION DUMP"))]);
    for database in (0..DATABASES).rev().map(|it| it.to_string()) {
        assert_eq!(client.call(&format!("SELECT {database}")), Value::ok());
        commands.extend(encode(&[b"SELECT", database.as_bytes()]));
        for key in client.call("KEYS *").elements().iter().cloned().map(bytes) {
            let payload = bytes(client.call_argv(&[b"DUMP", &key]));
            let deadline = client.call_argv(&[b"PEXPIRETIME", &key]).text().replace("-1", "0");
            commands.extend(encode(&[b"RESTORE", &key, deadline.as_bytes(), &payload, b"ABSTTL"]));
        }
    }
    fs::create_dir_all(folder).unwrap();
    fs::write(format!("{folder}/dumps.resp"), commands).unwrap();
}

pub fn restore(client: &mut Client, folder: &str) {
    client.send(&fs::read(format!("{folder}/dumps.resp")).unwrap()).unwrap();
    client.send_command("ECHO done");
    let mut replies = std::iter::repeat_with(|| client.receive().unwrap());
    assert_eq!(replies.find(|it| *it != Value::ok()), Some(Value::bulk("done")), "{folder}");
}

fn bytes(reply: Value) -> Vec<u8> {
    let Value::Bulk(bytes) = reply else { panic!("not a string: {reply:?}") };
    bytes
}
