use super::Feeds;
use crate::base::limits::{
    REPLICA_PING_MS, REPLICA_TIMEOUT_MS, REPLICA_WINDOW_BYTES, REPLICAS_MAX, SNAPSHOT_PIECE_BYTES,
};
use crate::config::OutputLimit;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::testing::{advance, check, engine, run_line};
use crate::engine::types::modules::Module;
use crate::net::ring::Connection;
use crate::node::shared::mail::payloads::transfer::{FromReplica, Request, ToReplica};
use crate::node::shared::mail::{ClientHandle, ConnectionOrder, Mailbox, ToNet};

struct Bench {
    engine: Engine,
    feeds: Feeds,
    net: Mailbox<ToNet>,
    sent: flume::Receiver<ToNet>,
}

impl Bench {
    fn new() -> Self {
        let (sender, sent) = flume::unbounded();
        let feeds = Feeds::new(OutputLimit { hard: 1 << 20, soft: 1 << 19, soft_seconds: 2 });
        Self { engine: engine(), feeds, net: Mailbox::new(sender, None), sent }
    }

    /// Runs until idle; returns what each client was sent and how its connection ended.
    fn settle(&mut self) -> String {
        self.feeds.turn(&mut self.engine, false);
        while self.feeds.write_piece(&mut self.engine) {
            self.feeds.turn(&mut self.engine, false);
        }
        let text = |message| match message {
            ToNet::Connection(ConnectionOrder::Replica(_, ToReplica::Send(bytes))) => {
                String::from_utf8_lossy(&bytes).into()
            }
            ToNet::Connection(ConnectionOrder::Replica(_, end)) => format!("{end:?}"),
            _ => panic!("a message for no replica"),
        };
        self.sent.try_iter().map(text).collect()
    }

    fn tell(&mut self, client: u64, message: FromReplica) -> String {
        let client = ClientHandle { stream: 0, connection: Connection::from_bits(client) };
        self.feeds.on_message(&mut self.engine, (client, &self.net), message);
        self.settle()
    }

    fn psync(&mut self, client: u64, id: &str, next: i64) -> String {
        let position = Some((id.into(), next));
        let request = Request { takes_mark: true, position, ..Request::default() };
        self.tell(client, FromReplica::Asks(Box::new(request)))
    }

    fn run(&mut self, line: &str) -> String {
        advance(&mut self.engine, 0);
        run_line(&mut self.engine, Protocol::Resp2, line);
        self.settle()
    }

    fn wait(&mut self, millis: u64) -> String {
        self.feeds.now_ms += millis;
        self.settle()
    }

    fn costs_nothing(&mut self) -> bool {
        self.feeds.is_empty() && self.engine.keyspace.effects().is_none()
    }
}

#[test]
fn a_snapshot_is_written_no_faster_than_it_is_read() {
    let mut bench = Bench::new();
    bench.run(&format!("SETRANGE long {} x", 3 * REPLICA_WINDOW_BYTES));
    assert!(bench.psync(1, "?", -1).len() <= REPLICA_WINDOW_BYTES + SNAPSHOT_PIECE_BYTES);
    let next = bench.tell(1, FromReplica::Drained(SNAPSHOT_PIECE_BYTES));
    assert_eq!(next.len(), SNAPSHOT_PIECE_BYTES);
    assert_eq!(bench.psync(2, "?", -1), "");
    assert_eq!(bench.wait(REPLICA_PING_MS), "\n");
    bench.run("DEL long");
    assert!(bench.wait(REPLICA_TIMEOUT_MS).starts_with("Close\n+FULLRESYNC"));
}

#[test]
fn a_stream_goes_on_at_any_byte_that_is_kept() {
    let mut bench = Bench::new();
    let id = bench.psync(1, "?", -1).split(' ').nth(1).unwrap().to_owned();
    assert_eq!(bench.run("SETRANGE k 200000 x"), "", "nothing may follow the mark");
    let stream = bench.tell(1, FromReplica::Reached(0));
    bench.tell(1, FromReplica::Reached(100_000));
    bench.tell(1, FromReplica::Closed);
    for (client, next) in (2..).zip([i64::MIN, 0, 1, stream.len() as i64 + 2]) {
        assert!(bench.psync(client, &id, next).starts_with("+FULLRESYNC"), "{next}");
    }
    assert!(bench.psync(9, &id, 100_001) == format!("+CONTINUE {id}\r\n{}", &stream[100_000..]));
    bench.tell(9, FromReplica::Closed);
    bench.wait(REPLICA_TIMEOUT_MS + 1);
    assert!(bench.costs_nothing());
}

#[test]
fn a_replica_is_closed_at_its_limits() {
    let mut bench = Bench::new();
    bench.psync(1, "?", -1);
    assert_eq!(bench.run("SETRANGE a 600000 x") + &bench.wait(1999), "");
    assert_eq!(bench.wait(1), "Close");
    bench.psync(2, "?", -1);
    assert_eq!(bench.run("COPY a b"), "");
    assert_eq!(bench.run("COPY a c"), "Close");
    bench.psync(3, "?", -1);
    assert_eq!(bench.run("SETRANGE d 2000000 x"), "Close");
    let without_mark = bench.tell(4, FromReplica::Asks(Box::default()));
    assert!(without_mark.starts_with("-NOMASTERLINK its pending output"));
    assert!(bench.costs_nothing());
}

#[test]
fn a_replica_that_has_left_gives_its_place_to_another() {
    let mut bench = Bench::new();
    for client in 0..REPLICAS_MAX as u64 {
        bench.psync(client, "?", -1);
    }
    assert_eq!(bench.psync(98, "?", -1), "-NOMASTERLINK max number of replicas reached\r\nFinish");
    bench.tell(0, FromReplica::Closed);
    assert!(bench.psync(99, "?", -1).starts_with("+FULLRESYNC"));
}

#[test]
fn without_memory_to_buffer_a_snapshot_its_length_is_measured_first() {
    let sync = |spare_bytes| {
        let mut bench = Bench::new();
        bench.feeds.spare_bytes = spare_bytes;
        bench.run("SETRANGE long 900000 x");
        bench.tell(1, FromReplica::Asks(Box::default()))
    };
    assert!(sync(0).len() > 900_000 && sync(0) == sync(usize::MAX));
}

#[test]
fn a_snapshot_that_differs_from_its_measured_length_stays_incomplete() {
    for change in ["APPEND long x", "DEL long"] {
        let mut bench = Bench::new();
        bench.run("SETRANGE long 900000 x");
        let client = ClientHandle { stream: 0, connection: Connection::from_bits(1) };
        let asks = FromReplica::Asks(Box::default());
        bench.feeds.on_message(&mut bench.engine, (client, &bench.net), asks);
        bench.feeds.write_piece(&mut bench.engine);
        bench.feeds.turn(&mut bench.engine, true);
        assert!(bench.run(change).ends_with("Close") && bench.costs_nothing(), "{change}");
    }
}

#[test]
fn a_server_gets_module_data_only_if_it_is_known_to_have_the_module() {
    let mut bench = Bench::new();
    let sync = |bench: &mut Bench, client| {
        let request = Request { takes_mark: true, is_server: true, ..Request::default() };
        bench.tell(client, FromReplica::Asks(Box::new(request)))
            + &bench.tell(client, FromReplica::Reached(0))
    };
    assert!(sync(&mut bench, 1).contains("REDIS"));
    check(&mut bench.engine, "RAFT.SETTING SET script-max-instructions 1000000", "+OK\r\n");
    assert_eq!(bench.run("EVAL \"redis.call('BF.ADD', 'k', 1) while true do end\" 0"), "");
    assert_eq!(bench.run("BF.ADD k a"), "Close");
    bench.feeds.modules.insert(Module::Json);
    assert!(sync(&mut bench, 2).starts_with("-NOMASTERLINK the cluster has Bloom filters"));
    assert!(bench.costs_nothing());
    bench.feeds.modules.insert(Module::Bloom);
    assert!(sync(&mut bench, 3).contains("REDIS"));
    assert!(bench.run("BF.ADD k b").contains("BF.MADD"));
}
