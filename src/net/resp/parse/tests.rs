use proptest::prelude::*;

use super::*;

fn limits() -> Limits {
    Limits::new(512 << 20, Authentication::Done)
}

type Requests = Vec<Vec<Vec<u8>>>;

/// Feeds `input` in pieces that end at the given positions, each in a buffer of exactly its size.
fn feed(input: &[u8], ends: &[usize], limits: &Limits) -> Result<Requests, ProtocolError> {
    let (mut state, mut arguments, mut requests) =
        (ParseState::default(), Arguments::default(), vec![]);
    let (mut held, mut fed): (Vec<u8>, usize) = (Vec::new(), 0);
    for &end in ends.iter().chain([&input.len()]) {
        held.extend_from_slice(&input[fed..end]);
        fed = end;
        let exact: Box<[u8]> = held.clone().into();
        let mut at = 0;
        loop {
            match parse(&exact[at..], limits, &mut state, &mut arguments)? {
                Parsed::Request { consumed } => {
                    let slices = arguments.slices(&exact[at..]);
                    requests.push(slices.iter().map(|slice| slice.to_vec()).collect());
                    at += consumed;
                }
                Parsed::Empty { consumed } => at += consumed,
                Parsed::Incomplete => break,
            }
        }
        held.drain(..at);
    }
    Ok(requests)
}

fn arguments(text: &[&[u8]]) -> Vec<Vec<u8>> {
    text.iter().map(|argument| argument.to_vec()).collect()
}

#[test]
fn a_request_split_anywhere_is_the_same_request() {
    let input =
        b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$10\r\n0123\r\n6789\r\n\r\nPING  x\r\n*0\r\n*-1\r\n\
        *1\r\n$4\r\nQUIT\r\nset \"a\\x41\\n\" 'it\\'s'\n*2\r\n$0\r\n\r\n$2\r\n\r\n\r\n";
    let expected = vec![
        arguments(&[b"SET", b"k", b"0123\r\n6789"]),
        arguments(&[b"PING", b"x"]),
        arguments(&[b"QUIT"]),
        arguments(&[b"set", b"aA\n", b"it's"]),
        arguments(&[b"", b"\r\n"]),
    ];
    assert_eq!(feed(input, &[], &limits()).unwrap(), expected);
    for first in 0..input.len() {
        for second in [first, (first + input.len()) / 2] {
            assert_eq!(feed(input, &[first, second], &limits()).unwrap(), expected, "{first}");
        }
    }
    let every: Vec<usize> = (1..input.len()).collect();
    assert_eq!(feed(input, &every, &limits()).unwrap(), expected);
}

#[test]
fn an_overlong_line_is_rejected_whole_or_in_pieces() {
    let long = |start: &str, byte: u8, len: usize| {
        let mut input = start.as_bytes().to_vec();
        input.resize(start.len() + len, byte);
        input.extend_from_slice(b"\r\n");
        input
    };
    // The line of an inline command ends with its line feed.
    let cases = [
        (long("", b'x', LINE_BYTES_MAX - 1), None),
        (long("", b'x', LINE_BYTES_MAX), Some(ProtocolError::InlineTooLong)),
        (long("*", b'0', LINE_BYTES_MAX + 1), Some(ProtocolError::WordCountTooLong)),
        (long("*1\r\n$", b'0', LINE_BYTES_MAX + 1), Some(ProtocolError::BulkLengthTooLong)),
        (long("*", b'x', LINE_BYTES_MAX), Some(ProtocolError::WordCount)),
    ];
    for (input, expected) in cases {
        for ends in [vec![], (1..input.len()).step_by(1000).collect()] {
            let error = feed(&input, &ends, &limits()).err();
            assert_eq!(error, expected, "{} bytes in {} pieces", input.len(), ends.len() + 1);
        }
    }
}

#[test]
fn bad_requests_get_the_same_errors_as_in_redis() {
    let long = [&b"*"[..], &vec![b'1'; 70_000]].concat();
    let long_bulk = [&b"*1\r\n$"[..], &vec![b'1'; 70_000]].concat();
    let long_inline = vec![b'a'; 70_000];
    let cases: &[(&[u8], &str)] = &[
        (b"*x\r\n", "invalid multibulk length"),
        (b"*1048577\r\n", "invalid multibulk length"),
        (b"*99999999999999999999\r\n", "invalid multibulk length"),
        (b"*1\r\n$x\r\n", "invalid bulk length"),
        (b"*1\r\n$-1\r\n", "invalid bulk length"),
        (b"*1\r\n$536870913\r\n", "invalid bulk length"),
        (b"*1\r\n:1\r\n", "expected '$', got ':'"),
        (b"get \"x\r\n", "unbalanced quotes in request"),
        (b"get \"x\"y\r\n", "unbalanced quotes in request"),
        (&long, "too big mbulk count string"),
        (&long_bulk, "too big bulk count string"),
        (&long_inline, "too big inline request"),
    ];
    for (input, text) in cases {
        let error = feed(input, &[], &limits()).unwrap_err();
        assert_eq!(error.to_string(), format!("Protocol error: {text}"));
    }
}

#[test]
fn before_authentication_requests_are_small() {
    let limits = Limits::new(512 << 20, Authentication::Required);
    let error = |input: &[u8]| feed(input, &[], &limits).unwrap_err();
    assert_eq!(error(b"*11\r\n"), ProtocolError::UnauthenticatedWordCount);
    assert_eq!(error(b"*1\r\n$16385\r\n"), ProtocolError::UnauthenticatedBulkLength);
    let auth = b"*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\n";
    assert_eq!(feed(auth, &[], &limits).unwrap(), vec![arguments(&[b"AUTH", b"x"])]);
}

#[test]
fn the_arguments_of_a_long_request_are_not_scanned_for_each_piece() {
    let argument = format!("$1000\r\n{}\r\n", "x".repeat(1000));
    let input = format!("*2000\r\n{}PING\r\n", argument.repeat(2000)).into_bytes();
    let ends = Vec::from_iter((0..input.len() - 10).step_by(4099));
    let (mut state, mut scanned) = (ParseState::default(), 0);
    for end in &ends {
        let mut found = Arguments::default();
        assert_eq!(
            parse(&input[..*end], &limits(), &mut state, &mut found),
            Ok(Parsed::Incomplete)
        );
        scanned += found.ranges.len();
    }
    assert!(scanned < 3000, "{scanned}");
    assert!(feed(&input, &ends, &limits()) == feed(&input, &[], &limits()));
    let broken = [&input[..1_000_000], &input[1_000_001..]].concat();
    assert_eq!(feed(&broken, &ends, &limits()), Err(ProtocolError::ExpectedBulk(b'1')));
}

#[test]
fn a_large_value_is_not_scanned_for_each_piece() {
    let mut state = ParseState::default();
    let mut found = Arguments::default();
    let mut input = b"*2\r\n$3\r\nGET\r\n$1000000\r\n".to_vec();
    assert_eq!(parse(&input, &limits(), &mut state, &mut found), Ok(Parsed::Incomplete));
    assert_eq!(state.bytes_min, input.len() + 1_000_002);
    input.resize(state.bytes_min - 1, b'x');
    assert_eq!(parse(&input, &limits(), &mut state, &mut found), Ok(Parsed::Incomplete));
    input.resize(input.len() + 1, b'\n');
    let consumed = input.len();
    assert_eq!(parse(&input, &limits(), &mut state, &mut found), Ok(Parsed::Request { consumed }));
}

proptest! {
    #[test]
    fn no_input_makes_the_parser_panic(input in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = feed(&input, &[], &limits());
    }

    #[test]
    fn nearly_valid_input_does_not_either(input in "[*$\r\n0-9a-z\"' -]{0,120}") {
        let _ = feed(input.as_bytes(), &[], &limits());
    }
}

#[test]
fn a_large_argument_can_use_a_separate_buffer() {
    let (mut state, mut arguments) = (ParseState::default(), Arguments::default());
    let front = b"*4\r\n$3\r\nSET\r\n$1\r\nk\r\n$300\r\n";
    let (mut input, long) = (front.to_vec(), [b'x'; 300]);
    input.extend_from_slice(&long[..100]);
    assert_eq!(parse(&input, &limits(), &mut state, &mut arguments), Ok(Parsed::Incomplete));
    let place = state.take_cut().unwrap();
    assert_eq!(place, front.len()..front.len() + 300);
    input.truncate(place.start);
    let mut buffer = AlignedVec::new();
    buffer.extend_from_slice(&long);
    let argument =
        Attachment { id: crate::base::attachment::AttachmentId(1), buffer: buffer.into() };
    state.put_long(place.start, argument.clone());
    input.extend_from_slice(b"$2\r\nNX\r\n*1\r\n");
    // A request that cannot run yet is parsed again.
    for _ in 0..2 {
        let consumed = input.len() - 4;
        let parsed = parse(&input, &limits(), &mut state, &mut arguments);
        assert_eq!(parsed, Ok(Parsed::Request { consumed }));
        assert_eq!(arguments.slices(&input).as_slice(), [&b"SET"[..], b"k", &long, b"NX"]);
        assert_eq!(arguments.slices(&input)[2].as_ptr(), argument.buffer.as_ptr());
    }
}

#[test]
fn scanning_and_skipping_continue_after_a_separate_argument() {
    let front = b"*3\r\n$3\r\nDEL\r\n$300\r\n";
    let after_long = || {
        let (mut state, id) = (ParseState::default(), crate::base::attachment::AttachmentId(1));
        assert_eq!(scan(front, &limits(), &mut state), Ok(Parsed::Incomplete));
        state.put_long(front.len(), Attachment { id, buffer: AlignedVec::new().into() });
        state
    };
    // Neither may look at the front again.
    let input = [&vec![0; front.len()][..], b"$1\r\nk\r\n*1\r\n"].concat();
    let consumed = input.len() - 4;
    assert_eq!(scan(&input, &limits(), &mut after_long()), Ok(Parsed::Request { consumed }));
    let mut state = after_long();
    assert!(state.abandon());
    assert_eq!(skip(&input, &limits(), &mut state), Ok(Parsed::Empty { consumed: consumed - 1 }));
}

#[test]
fn a_scan_finds_the_end_of_a_request_however_it_is_cut() {
    let request = b"*3\r\n$3\r\nDEL\r\n$0\r\n\r\n$12\r\n$1\r\nk\r\n*1\r\n-\r\n";
    let input = [&request[..], b"*1\r\n"].concat();
    for step in 1..input.len() {
        let mut state = ParseState::default();
        for end in (step..request.len()).step_by(step) {
            assert_eq!(scan(&input[..end], &limits(), &mut state), Ok(Parsed::Incomplete));
        }
        let whole = Ok(Parsed::Request { consumed: request.len() });
        assert_eq!(scan(&input, &limits(), &mut state), whole);
        let mut found = Arguments::default();
        assert_eq!(parse(&input, &limits(), &mut state, &mut found), whole);
        assert_eq!(found.slices(&input).len(), 3);
    }
}

#[test]
fn an_abandoned_request_is_skipped_to_its_end_however_it_is_cut() {
    let request = b"*3\r\n$3\r\nDEL\r\n$0\r\n\r\n$12\r\n$1\r\nk\r\n*1\r\n-\r\n";
    let input = [&request[..], b"*1\r\n"].concat();
    for (first, step) in (1..request.len()).flat_map(|it| [1, 2, 7, 99].map(|step| (it, step))) {
        let mut state = ParseState::default();
        assert_eq!(scan(&input[..first], &limits(), &mut state), Ok(Parsed::Incomplete));
        assert_eq!(state.abandon(), first >= b"*3\r\n".len());
        let (mut at, mut end) = (0, first);
        while state.is_skipping() {
            match skip(&input[at..end], &limits(), &mut state).unwrap() {
                Parsed::Incomplete => end = input.len().min(end + step),
                Parsed::Empty { consumed } => at += consumed,
                Parsed::Request { consumed } => {
                    assert_eq!(at + consumed, request.len(), "{first}, then by {step}");
                    state = ParseState::default();
                }
            }
        }
    }
}

#[test]
fn a_skipped_request_must_still_be_well_formed() {
    let (input, mut state) = (b"*2\r\n$1\r\nk\r\nFLUSHALL\r\n", ParseState::default());
    assert_eq!(scan(&input[..6], &limits(), &mut state), Ok(Parsed::Incomplete));
    assert!(state.abandon());
    assert_eq!(skip(input, &limits(), &mut state), Ok(Parsed::Empty { consumed: 11 }));
    assert_eq!(skip(&input[11..], &limits(), &mut state), Err(ProtocolError::ExpectedBulk(b'F')));
}
