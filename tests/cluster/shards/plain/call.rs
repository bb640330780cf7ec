//! `mayfly call` as a plain client.

use support::process::{binary, run_tool};
use support::scratch::Scratch;

use super::{check, client, start};

#[test]
fn a_call_covers_all_shards_on_request_and_warns_otherwise() {
    let secret = "cluster-secret 0123456789abcdef0123456789abcdef";
    let shards = start(2, 1, &format!("--{secret}"));
    let (port, file) = (shards.shards[0].nodes[0].port, Scratch::new("call"));
    std::fs::write(&file, format!("port {port}\n{secret}\n")).unwrap();
    let (own, other) = (&mut client(&shards, 0), &mut client(&shards, 1));
    check(own, "CONFIG SET maxclients 1", "OK");
    for target in [format!("-p {port}"), format!("--config {}", file.display())] {
        let call = |line: &str| run_tool(&binary(), &format!("call -t 30 {target} {line}")).1;
        check(other, "MSET a 1 b 2; ACL SETUSER app", "OK OK");
        assert_eq!(call("--all-shards MGET a b"), "1\n2\n");
        assert_eq!(call("GET b"), "2\n");
        for (line, reply) in [("GET a", "MOVED"), ("ACL DELUSER none", "0"), ("FLUSHALL", "OK")] {
            let text = call(line);
            assert!(text.contains(reply) && text.contains("add --all-shards"), "{line}: {text}");
        }
        check(other, "KEYS *", "[a]");
        assert_eq!(
            ["--all-shards FLUSHALL", "--all-shards ACL DELUSER app"].map(call),
            ["OK\n", "1\n"]
        );
        check(other, "DBSIZE; ACL USERS", "0 [default]");
    }
}
