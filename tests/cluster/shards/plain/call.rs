//! `mayfly call` as a plain client.

use support::process::{binary, run_tool};
use support::scratch::Scratch;

use super::{check, client, start};

#[test]
fn a_call_covers_all_shards_unless_it_asks_for_one() {
    let secret = "cluster-secret 0123456789abcdef0123456789abcdef";
    let shards = start(2, 1, &format!("--{secret}"));
    let (port, file) = (shards.shards[0].nodes[0].port, Scratch::new("call"));
    std::fs::write(&file, format!("port {port}\n{secret}\n")).unwrap();
    let (own, other) = (&mut client(&shards, 0), &mut client(&shards, 1));
    check(own, "CONFIG SET maxclients 1", "OK");
    for target in [format!("-p {port}"), format!("--config {}", file.display())] {
        let call = |line: &str| run_tool(&binary(), &format!("call -t 30 {target} {line}")).1;
        check(other, "MSET a 1 b 2; ACL SETUSER app", "OK OK");
        assert_eq!(call("MGET a b"), "1\n2\n");
        assert!(call("--own-shard GET a").contains("MOVED"));
        assert_eq!(call("--own-shard FLUSHALL"), "OK\n");
        check(other, "KEYS *", "[a]");
        assert_eq!([call("FLUSHALL"), call("ACL DELUSER app")], ["OK\n", "1\n"]);
        check(other, "DBSIZE; ACL USERS", "0 [default]");
    }
}
