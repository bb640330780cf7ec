use std::ffi::OsString;

use super::Target;
use crate::cli::import::options::ImportSource;
use crate::cli::{Tool, parse};

/// Every tool that connects, with `{}` where its options go.
const TOOLS: [&str; 9] = [
    "status {}",
    "call {} PING",
    "cold-start {}",
    "backup saved {}",
    "restore saved {}",
    "import a:1 {}",
    "shard import a:1 {}",
    "shard enable a {}",
    "shard apply {} FUNCTION FLUSH",
];

fn tool(line: &str) -> Result<Tool, String> {
    let arguments = ["mayfly"].into_iter().chain(line.split_whitespace());
    parse(arguments.map(OsString::from).collect()).map_err(|it| it.to_string())
}

fn target(line: &str) -> Target {
    match tool(line) {
        Ok(Tool::Status(it, _) | Tool::Call(it, _) | Tool::ColdStart(it, _)) => it,
        Ok(Tool::Restore(job, _) | Tool::Import(job, _) | Tool::Shard(job, _)) => job.target,
        Ok(Tool::Backup(command)) => command.target().unwrap(),
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn all_tools_agree_on_the_address() {
    let path = std::env::temp_dir().join(format!("mayfly-target-{}.conf", std::process::id()));
    for (file, options, expected) in [
        ("", "", "127.0.0.1:5001"),
        ("", "--address a:1,redis://:x,y@b:2,c:3 --address d:4", "a:1 b:2 c:3 d:4"),
        ("", "-u redis://a:1/0", "a:1"),
        ("port 7", "--config FILE", "127.0.0.1:7"),
        ("port 7\nbind 10.0.0.1", "--config FILE", "10.0.0.1:7"),
        ("bind *\nannounce-address a:8", "--config FILE", "a:8"),
        // These are valid only with the node's command line.
        ("port 7\nbind *", "--config FILE", "127.0.0.1:7"),
        ("load saved", "--config FILE", "127.0.0.1:5001"),
        ("port 7", "--config FILE -h a", "a:7"),
        ("port 7\nbind 10.0.0.1", "--config FILE -p 8", "127.0.0.1:8"),
        ("port 7", "--config FILE --address a:1", "a:1"),
    ] {
        std::fs::write(&path, file).unwrap();
        let options = options.replace("FILE", path.to_str().unwrap());
        for line in TOOLS.map(|it| it.replace("{}", &options)) {
            assert_eq!(target(&line).addresses.join(" "), expected, "{line} with {file:?}");
        }
    }
    std::fs::remove_file(path).unwrap();
}

#[test]
fn a_url_has_an_address_a_login_and_a_database() {
    for (url, expected) in [
        ("redis://pw@a", "a:6379  pw 0"),
        ("REDIS://:pw@:7/", "127.0.0.1:7  pw 0"),
        ("valkey://me:p:@/?w@[::1]/3", "[::1]:6379 me p:@/?w 3"),
        ("redis://m%3Ae:%25%c3%a9+@[::1]:7", "[::1]:7 m:e %é+ 0"),
        ("redis://a?db=2", "a:6379   2"),
        ("redis://:pw@a:7/1?db=2", "a:7  pw 2"),
        ("redis://:p?db=2@a/1", "a:6379  p?db=2 1"),
        ("redis://:p?password=w@a", "a:6379  p?password=w 0"),
        ("redis://me:p?x&password=w@a", "a:6379 me p?x&password=w 0"),
        ("redis://p&password=w@a", "a:6379  p&password=w 0"),
        ("redis://me:pw@a:7 --user you -a other", "a:7 you other 0"),
    ] {
        let Target { addresses, user, password, database, tls, .. } =
            target(&format!("status {url}"));
        assert_eq!(format!("{} {user} {password} {database}", addresses[0]), expected);
        assert!(tls.is_none());
    }
    assert!(super::Url::parse("rediss://a").unwrap().options.uses_tls);
    assert_eq!(target("status redis://me:pw@a").cli_options, ["--user", "me"]);
    let Ok(Tool::Import(_, task)) = tool("import redis://me:pw@a/0") else { panic!() };
    assert!(matches!(task.source, ImportSource::Server(it) if it.to_string() == "a:6379"));
    assert_eq!([task.user, task.password], ["me", "pw"]);
}

#[test]
fn a_wrong_or_misplaced_url_is_refused_without_its_password() {
    for (line, expected) in [
        ("status -u me:secret@a:1", "expected a redis://"),
        ("status -u http://:secret@a", "expected a redis://"),
        ("status --address=redis://:secret,secret@a:0", "host or port"),
        ("status redis://:secret%@a", "%25"),
        ("status redis://:secret@a/x", "database number"),
        ("status redis://:secret@a?ssl=true", "parameters"),
        ("status redis://a?db=1&password=secret", "parameters"),
        ("status redis://:secret@a?db=", "database number"),
        ("status redis://:secret@[]:7", "host or port"),
        ("import redis://:secret@a?db=1", "all databases"),
        ("status redis://a?password=secret", "parameters"),
        ("status redis://a?password=x@secret", "parameters"),
        ("status redis://a?db=1&password=x@secret", "parameters"),
        ("status redis://me@[::1]:7/2?password=x@secret", "parameters"),
        ("status redis://:secret@a,rediss://:secret@b", "same scheme"),
        ("status redis://:secret@a --config a.conf", "cannot be used with"),
        ("status -u redis://:secret@a -p 7", "cannot be used with"),
        ("status -h redis://:secret@a", "host name"),
        ("call redis://:secret@a PING", "with -u"),
        ("cold-start redis://:secret@a", "with -u"),
        ("backup redis://:secret@a", "with -u"),
        ("restore redis://:secret@a", "with -u"),
        ("restore saved -u redis://:secret@a/1", "cannot choose the database"),
        ("import redis://:secret@a/1", "all databases"),
        ("import redis://:secret@a redis://:secret@b", "one source"),
        ("shard rebalance redis://:secret@a", "unexpected argument 'redis://***@a'"),
    ] {
        let error = tool(line).unwrap_err();
        assert!(error.contains(expected) && !error.contains("secret"), "{line}: {error}");
    }
}
