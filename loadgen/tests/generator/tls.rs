//! Tests against a TLS-only redis-server that requires a client certificate.

use mayfly::tls::authority::{self, Order};
use serde_json::json;

use crate::program::Folder;
use crate::redis::Redis;

const IDENTITY: &str = "--cert own/client.crt --key own/client.key";

/// The folder has the server's CA in `own`, and an unrelated CA in `other`.
fn start(name: &str) -> (Folder, Redis) {
    let folder = Folder::new(name);
    for authority in ["own", "other"] {
        let folder = folder.0.join(authority);
        authority::write(&Order { folder, hosts: Vec::new(), user: "default".into(), days: 2 })
            .unwrap();
    }
    let redis = Redis::start(&format!(
        "--port 0 --tls-port PORT --tls-ca-cert-file {name}/own/ca.crt \
         --tls-cert-file {name}/own/node.crt --tls-key-file {name}/own/node.key"
    ));
    (folder, redis)
}

#[test]
fn every_kind_of_connection_speaks_tls() {
    let (folder, redis) = start("tls-kinds");
    let run = |line: &str| {
        let server = format!("-h {} --tls --cacert own/ca.crt {IDENTITY}", redis.address);
        folder.run(&format!("{server} -c 3 -n 30 -q --json a.json {line}"), 0);
        let test = folder.tests("a.json").pop().unwrap();
        assert_eq!((&test["ok"], &test["errors"]), (&json!(30), &json!({})), "{line}");
        test
    };
    for io in ["auto", "epoll"] {
        assert_eq!(run(&format!("-t set,get -d 100000 -P 4 --io {io}"))["nil"], 0);
        run(&format!("-t get -k 0 --io {io}"));
    }
    run("-t get -r 10 --fill --rate 1k --threads 2 -3 --dbnum 1");
    run("--preset lock");
    std::fs::write(folder.0.join("m.txt"), "1.0 [1 a] \"PING\"\n".repeat(30)).unwrap();
    run("--replay m.txt");
    let url = format!("rediss://{}", redis.address);
    folder.run(&format!("-u {url} --cacert own/ca.crt {IDENTITY} -c 1 -n 1 -t get"), 0);
    assert_eq!(run("--verify")["verified"]["untold"], 0);
    assert_eq!(run("--preset pubsub")["deliveries"]["received"], 300);
}

#[test]
fn the_server_is_checked_unless_the_user_says_otherwise() {
    let (folder, redis) = start("tls-checks");
    let run = |line: &str, code| {
        folder.run(&format!("-h {} -c 1 -n 1 -t get -q {line}", redis.address), code)
    };
    let cases = [
        ("--cacert own/ca.crt --sni localhost", 0, "GET"),
        ("--cacertdir own", 0, "GET"),
        ("--cacert other/ca.crt --insecure", 0, "GET"),
        ("--cacert other/ca.crt", 1, "authority"),
        ("", 1, "authority"),
        ("--cacert own/ca.crt --sni other.invalid", 1, "name"),
        ("--cacert missing.crt", 1, "missing.crt"),
    ];
    for (line, code, named) in cases {
        let said = run(&format!("--tls {IDENTITY} {line}"), code);
        assert!(said.contains(named), "{line}: {said}");
    }
    for line in ["", "--tls --cacert own/ca.crt"] {
        assert!(run(line, 1).contains("Could not connect"), "{line}");
    }
    assert!(run("--cacert own/ca.crt", 2).contains("--tls"));
    assert!(run("--tls --cert own/client.crt", 2).contains("--key"));
}
