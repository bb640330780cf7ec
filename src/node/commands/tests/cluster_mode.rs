//! Standalone mode and cluster mode.

use super::*;
use crate::config::DIRECTIVES;

/// A node with this value of `cluster-enabled`; empty if it is not given.
pub(super) fn node(enabled: &str) -> Fixture {
    let mut settings = Settings::default();
    let index = DIRECTIVES.iter().position(|it| it.name == "cluster-enabled").unwrap();
    if !enabled.is_empty() {
        settings.preset(index, enabled).unwrap();
    }
    Fixture { settings: SharedSettings::new(settings, None), ..Fixture::new() }
}

#[test]
fn a_standalone_node_rejects_cluster_commands_as_redis_does() {
    let disabled = "-ERR This instance has cluster support disabled|";
    for line in ["CLUSTER HELP", "CLUSTER KEYSLOT a", "READONLY", "READWRITE", "ASKING"] {
        assert_eq!([node("").send(line), node("no").send(line)], [disabled; 2], "{line}");
        assert!(!node("yes").send(line).starts_with('-'), "{line}");
    }
    for (line, error) in [("CLUSTER NOSUCH", "unknown sub"), ("CLUSTER KEYSLOT", "wrong number")] {
        assert!(node("").send(line).contains(error), "{line}");
    }
}

#[test]
fn hello_info_and_role_agree_with_cluster() {
    for (enabled, mode, number) in
        [("", "standalone", 0), ("no", "standalone", 0), ("yes", "cluster", 1)]
    {
        let mut fixture = node(enabled);
        let (leads, follows) = (number == 0, if number == 0 { "master" } else { "slave" });
        let role = if leads { "$6|master" } else { "$7|replica" };
        let hello = fixture.send("HELLO");
        assert!(hello.contains(&format!("|{mode}|$4|role|{role}|")), "{hello}");
        let info = fixture.report("INFO", &follower(), &EngineReport::default());
        for field in [
            format!("|redis_mode:{mode}|"),
            format!("|cluster_enabled:{number}|"),
            format!("|role:{follows}|"),
        ] {
            assert!(info.contains(&field), "{field} {info}");
        }
        assert_eq!(info.contains("|master_host:10.0.0."), !leads, "{info}");
        let reported = fixture.report("ROLE", &follower(), &EngineReport::default());
        assert!(reported.contains(&format!("|{follows}|")), "{reported}");
        let reported = fixture.report("ROLE", &leader(), &EngineReport::default());
        assert!(reported.starts_with("*3|$6|master|"), "{reported}");
        fixture.shared.raft.leads.store(true, std::sync::atomic::Ordering::Relaxed);
        assert!(fixture.send("HELLO").contains("|role|$6|master|"));
    }
}
