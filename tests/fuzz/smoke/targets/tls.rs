//! Fuzzes the input of an unauthenticated TLS client, and its certificate.

use std::sync::LazyLock;

use mayfly::tls::{Keys, Options, Port, Session, UserField, names};

const SECRET: &str = "0123456789abcdef";

static KEYS: LazyLock<Keys> = LazyLock::new(|| {
    Keys::load(Options { secret: SECRET.to_owned(), ..Options::default() }).unwrap()
});

/// The first byte selects the port and the piece size. No replayed handshake may succeed.
pub fn run(data: &[u8]) {
    let Some((choice, bytes)) = data.split_first() else { return };
    // Parse the certificate directly: in a handshake it is encrypted, so no mutation would reach
    // its parser.
    for field in [UserField::CommonName, UserField::Uri] {
        assert!(names(&bytes.into(), field).concat().len() <= bytes.len());
    }
    let port = [Port::Plain, Port::Tls, Port::Cluster][usize::from(choice % 3)];
    let (mut session, mut plain) = (Session::accepting(KEYS.gate(port)), Vec::new());
    for piece in bytes.chunks(1 << (choice % 13)) {
        if session.receive(piece, &mut plain).is_err() {
            break;
        }
    }
    let mut answer = Vec::new();
    session.take_records(&mut answer);
    assert!(plain.is_empty() && !session.is_established() && answer.len() < 4096);
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut caller = KEYS.for_nodes().unwrap().session("node.example");
    let mut called = Session::accepting(KEYS.gate(Port::Cluster));
    let (mut hello, mut answer) = (Vec::new(), Vec::new());
    caller.take_records(&mut hello);
    called.receive(&hello, &mut Vec::new()).unwrap();
    called.take_records(&mut answer);
    caller.receive(&answer, &mut Vec::new()).unwrap();
    let mut recording = hello.clone();
    caller.take_records(&mut recording);
    let certificate = caller.certificate().unwrap().to_vec();
    let inputs = [hello, answer, recording, certificate, b"MfP1".to_vec()];
    inputs
        .iter()
        .flat_map(|input| [0, 7, 11].map(|choice| [&[choice], &input[..]].concat()))
        .collect()
}
