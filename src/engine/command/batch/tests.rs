use super::*;

fn sample() -> Batch {
    let mut batch = Batch::default();
    batch.push(CommandId(0), 0, &[b"k", b"v"]);
    batch.push(CommandId(1), 15, &[]);
    batch.push(CommandId(0), 3, &[b"", b"\0\xff", b"x"]);
    batch.push_for(caller(Protocol::Resp3), CommandId(2), 1, &[b"k"]);
    let mut queued = Batch::default();
    queued.push(CommandId(3), 2, &[b"in"]);
    queued.push(CommandId(4), 2, &[]);
    batch.push_transaction(None, CommandId(5), &queued, 2);
    batch.push_transaction(Some(caller(Protocol::Resp2)), CommandId(5), &queued, 2);
    let loud = Called { id: CommandId(6), in_capitals: true };
    batch.push_of(UNNOTICED, loud, 7, &[b"seen"]);
    batch.push_of(Sender { user: Some(b"u"), ..UNNOTICED }, CommandId(6), 7, &[b"seen"]);
    batch.push_of(Sender { user: Some(b"u"), ..Sender::default() }, CommandId(6), 7, &[]);
    batch
}

fn first_arguments<'a>(commands: &Commands<'a>) -> Vec<(u8, &'a [u8])> {
    commands.previews().filter_map(|it| Some((it.database, it.arguments().next()?))).collect()
}

const UNNOTICED: Sender<'static> = Sender { hides_usage: true, user: None };

fn caller(protocol: Protocol) -> Caller {
    Caller { session: 7 << 32 | 1, protocol }
}

#[test]
fn an_archive_holds_the_same_commands() {
    let batch = sample();
    let archive = batch.to_archive();
    ArchivedBatch::validate(&archive).unwrap();
    let archived: Vec<_> = ArchivedBatch::commands(&archive).collect();
    assert_eq!(archived, batch.commands().collect::<Vec<_>>());
    assert_eq!(archived.len(), 13);
    let senders: Vec<_> = archived[9..].iter().map(|command| command.sender).collect();
    let user = Some(&b"u"[..]);
    let checked = Sender { user, ..Sender::default() };
    assert_eq!(senders, [Sender::default(), UNNOTICED, Sender { user, ..UNNOTICED }, checked]);
    assert_eq!((archived[11].arguments.len(), archived[12].arguments.len()), (1, 0));
    assert_eq!(archived[2].arguments.as_slice(), [&b""[..], b"\0\xff", b"x"]);
    let loud: Vec<_> = archived.iter().map(|command| command.in_capitals).collect();
    assert!(loud.iter().enumerate().all(|(at, loud)| *loud == (at == 10)), "{loud:?}");
    assert_eq!(archived[3].caller, Some(caller(Protocol::Resp3)));
    assert_eq!((archived[4].caller, archived[4].group), (None, Some(2)));
    assert_eq!(archived[5].arguments.as_slice(), [&b"in"[..]]);
    assert_eq!((archived[7].caller, archived[7].group), (Some(caller(Protocol::Resp2)), Some(2)));
    let firsts: Vec<_> = first_arguments(&batch.commands());
    let expected: [(u8, &[u8]); 6] =
        [(0, b"k"), (3, b""), (1, b"k"), (2, b"in"), (2, b"in"), (7, b"seen")];
    assert_eq!(firsts[..6], expected);
    assert_eq!(firsts[6], (7, &b"seen"[..]));
}

#[test]
fn commands_move_to_another_batch_with_their_transactions() {
    let batch = sample();
    let (mut rest, mut moved) = (batch.commands(), Batch::default());
    rest.next();
    // The fifth command starts a transaction of two commands.
    rest.move_next(4, &mut moved);
    let all: Vec<_> = batch.commands().collect();
    assert_eq!(moved.commands().collect::<Vec<_>>(), all[1..7]);
    assert_eq!(rest.collect::<Vec<_>>(), all[7..]);
}

#[test]
fn an_archive_is_made_without_growing() {
    for argument_len in 0..40 {
        let mut batch = sample();
        batch.push(CommandId(0), 0, &[&vec![b'x'; argument_len]]);
        let archive = batch.to_archive();
        assert_eq!(archive.capacity(), batch.bytes() + ARCHIVE_OVERHEAD_BYTES);
    }
    assert!(!Batch::default().to_archive().is_empty());
}

#[test]
fn a_command_of_a_user_has_its_name() {
    let shape = [MARK_USER, 0].map(u32_le::from_native).to_vec();
    let nameless = Batch { shape, ..Batch::default() };
    assert_eq!(ArchivedBatch::validate(&nameless.to_archive()), Err(BatchError::Shape));
}

#[test]
fn a_long_argument_is_named_and_not_copied() {
    let mut buffer = AlignedVec::new();
    buffer.extend_from_slice(&[7; 1000]);
    let long = Attachment { id: AttachmentId(1 << 100 | 5), buffer: buffer.into() };
    let mut queued = Batch::default();
    queued.offer(vec![long.clone()]);
    queued.push(CommandId(0), 1, &[b"k", &long.buffer, b"NX"]);
    queued.push(CommandId(1), 2, &[b"short"]);
    queued.offer(Vec::new());
    let mut batch = Batch::default();
    batch.push_transaction(None, CommandId(5), &queued, 2);
    assert!(batch.bytes() > 1000);
    let archive = batch.to_archive();
    assert!(archive.len() < 200, "{}", archive.len());
    assert_eq!(ArchivedBatch::read_names(&archive), Ok(vec![(long.id, 1000)]));
    let attached = batch.take_attached();
    let commands: Vec<_> = ArchivedBatch::commands_with(&archive, &attached).collect();
    assert_eq!(commands[1].arguments.as_slice(), [b"k", &long.buffer[..], b"NX"]);
    assert_eq!(commands[1].arguments[1].as_ptr(), long.buffer.as_ptr());
    assert_eq!(commands[2].arguments.as_slice(), [&b"short"[..]]);
    let firsts: Vec<_> = first_arguments(&ArchivedBatch::commands(&archive));
    assert_eq!(firsts, [(1, &b"k"[..]), (2, b"short")]);
}

#[test]
fn a_transaction_is_whole_and_holds_no_other() {
    let (mut queued, mut nested, mut cut) = Default::default();
    Batch::push(&mut queued, CommandId(0), 0, &[b"k"]);
    Batch::push_transaction(&mut nested, None, CommandId(1), &queued, 1);
    let mut outer = Batch::default();
    outer.push_transaction(None, CommandId(1), &nested, 2);
    assert_eq!(ArchivedBatch::validate(&outer.to_archive()), Err(BatchError::Shape));
    Batch::push_transaction(&mut cut, None, CommandId(1), &queued, 2);
    assert_eq!(ArchivedBatch::validate(&cut.to_archive()), Err(BatchError::Shape));
    assert_eq!(ArchivedBatch::validate(&nested.to_archive()), Ok(()));
}

#[test]
fn damaged_archives_are_refused_and_never_panic() {
    let archive = sample().to_archive();
    for cut in 0..archive.len() {
        let mut shorter = AlignedVec::<16>::new();
        shorter.extend_from_slice(&archive[..cut]);
        assert!(ArchivedBatch::validate(&shorter).is_err());
    }
    for position in 0..archive.len() {
        for bit in 0..8 {
            let mut flipped = archive.clone();
            flipped[position] ^= 1 << bit;
            if ArchivedBatch::validate(&flipped).is_ok() {
                ArchivedBatch::commands(&flipped).for_each(drop);
            }
        }
    }
}
