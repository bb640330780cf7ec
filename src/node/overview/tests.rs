use super::*;

/// The INFO of member `id` in a cluster of three, led by member 1. Fields in `changes` override the
/// defaults.
fn info(id: u64, changes: &str) -> Info {
    let role = if id == 1 { "leader" } else { "follower" };
    let mut text = format!(
        "# Raft\n{changes}\nraft_dbid:c1\nraft_node_id:{id}\nraft_state:up\nraft_role:{role}\n\
         raft_is_voting:yes\nraft_leader_id:1\nraft_current_term:2\nraft_commit_index:20000\n\
         raft_last_applied_index:20000\n"
    );
    for other in (1..=3).filter(|other| *other != id) {
        text += &format!("raft_node{other}:id={other},state=connected,voting=yes,addr=::1,");
        text += &format!("port={other},lag={other}\n");
    }
    Info::parse(&text)
}

/// The cluster as seen from member 2.
fn overview(leader_changes: &str, third: Answer) -> Overview {
    let leader = Ok(info(1, leader_changes));
    let answers = [("[::1]:1".to_owned(), leader), ("[::1]:3".to_owned(), third)];
    Overview::of("[::1]:2", info(2, ""), &answers.into())
}

#[test]
fn lag_comes_from_the_leader_even_when_a_follower_is_queried() {
    let overview = overview("db0:keys=4,expires=1\ndb3:keys=5", Ok(info(3, "")));
    let lags: Vec<_> = overview.members.iter().map(|member| member.lag).collect();
    assert_eq!(lags, [Some(0), Some(2), Some(3)]);
    assert_eq!((overview.health(), overview.restart_obstacle()), (Health::Ok, None));
    assert_eq!(overview.keys(), 9);
}

#[test]
fn the_leader_with_the_highest_term_wins() {
    let third = info(3, "raft_role:leader\nraft_leader_id:3\nraft_current_term:3");
    assert_eq!(overview("", Ok(third)).leader().unwrap().id, 3);
}

#[test]
fn an_unavailable_voter_makes_a_restart_unsafe() {
    let unlinked = "raft_node9:id=3,state=connecting";
    for (leader, third, state) in [
        (unlinked, Err("connection refused".to_owned()), "gone"),
        (unlinked, Ok(info(7, "")), "gone"),
        (unlinked, Ok(info(3, "raft_dbid:c2")), "gone"),
        (unlinked, Ok(info(3, "")), "cut_off"),
        ("", Err("NOPERM".to_owned()), "silent"),
        ("", Ok(info(3, "raft_state:stopping")), "stopping"),
    ] {
        let overview = overview(leader, third);
        assert_eq!(overview.restart_obstacle(), Some(format!("voter 3 is {state}")));
        assert_eq!(overview.voters_gone().count(), usize::from(state == "gone"));
        assert_eq!(overview.health(), Health::Warning);
    }
}

/// A full cache of 100 bytes.
fn volatile(unevictable: u64, database_limit: u64) -> String {
    format!(
        "maxmemory_policy:volatile-lru\nmem_logical:100\nmem_bound:100\n\
         database0:bytes=100,maxmemory={database_limit},unevictable={unevictable}"
    )
}

fn shrunk(cause: &str) -> String {
    format!(
        "mem_bound:1000000\n\
         health_cache_shrunk:id=3,cause={cause},usual_bound=2000000,limit=3000000,needed=4000000"
    )
}

/// Checks that the prose has no command, and that each command goes to a node at this address.
fn check_commands(warning: &Warning, address: &str) {
    let prose = warning.steps.iter().map(|it| &it.0).chain([&warning.advice]);
    for (text, bare) in
        prose.flat_map(|it| ["mayfly ", "RAFT.", "REPLICAOF"].map(|bare| (it, bare)))
    {
        assert!(!text.contains(bare), "{text}");
    }
    for command in warning.steps.iter().map(|it| &it.1).chain(&warning.command) {
        assert!(command.starts_with("mayfly ") && command.contains(address), "{command}");
    }
}

#[test]
fn each_fault_has_its_warning() {
    let store = "mem_logical:250000000\nmem_ceiling:268435456\nmaxmemory_policy:noeviction";
    let cases = [
        ("raft_wrong_members:3", Health::Critical, "different data"),
        ("raft_writes_paused:yes", Health::Critical, "Writes are paused"),
        ("raft_quarantined1:id=7,request=DEL k", Health::Warning, "is quarantined: DEL k"),
        ("mem_is_short:yes", Health::Critical, "rejecting writes"),
        ("mem_is_short:yes\nmem_refuses_writes:yes", Health::Critical, "rejecting writes"),
        ("mem_is_short:yes\nmem_refuses_writes:no", Health::Warning, "writes are slowed"),
        ("mem_refuses_writes:yes", Health::Critical, "cannot be evicted"),
        ("used_memory_rss:95\nmem_limit:100", Health::Warning, "95% of its memory"),
        ("health_snapshot_skipped:yes", Health::Warning, "periodic snapshot"),
        ("health_backup_interval_seconds:60\nhealth_backup_age_seconds:130", Health::Warning, "2m"),
        ("mem_logical:9\nmaxmemory:10\nmaxmemory_policy:noeviction", Health::Warning, "90%"),
        (&volatile(95, 0), Health::Warning, "Keys without a TTL fill 95% of the cache"),
        (&volatile(46, 50), Health::Warning, "Database 0 uses 92% of its limit"),
        (store, Health::Warning, "can hold"),
        (&shrunk("limit"), Health::Warning, "to 1M instead of 2M: [::1]:3 has only 3M of memory"),
        (&shrunk("pressure"), Health::Warning, "[::1]:3 needs the memory for other uses"),
        ("health_clients_paused:writes", Health::Warning, "holding back writes on [::1]:1"),
        ("import_fence0:address=a:1", Health::Warning, "its source a:1 refuse writes"),
        ("import_partial:1\nmaster_host:a", Health::Warning, "only a part"),
        ("health_setting_conflict1:name=a,configured=1,cluster=2", Health::Warning, "has a '2'"),
        ("raft_clock_offset_ms:-2500", Health::Warning, "by 2.5 s"),
        ("raft_last_applied_index:1", Health::Warning, "19999 entries behind"),
        ("raft_node9:id=3,state=connecting,via=2", Health::Warning, "through member 2"),
        ("raft_level:1\nraft_level_max:2\nraft_level_held_by:x", Health::Warning, "level 1: x"),
        ("raft_wrong_members:undecided", Health::Critical, "no majority agrees"),
        ("import_state:failed\nslave_read_only:1", Health::Critical, "rejecting writes"),
        ("import_state:connecting\nimport_link_error:x", Health::Warning, "not connected: x."),
        ("health_cluster_auth:optional\ncluster_proof:secret", Health::Warning, "unauthenticated"),
        ("health_voters_configured:5\nraft_num_voting_nodes:3", Health::Warning, "3 of the 5"),
    ];
    for (changes, severity, phrase) in cases {
        let [warning] = &overview(changes, Ok(info(3, ""))).warnings()[..] else {
            panic!("not one warning: {changes}")
        };
        assert!(warning.text.contains(phrase), "{}", warning.text);
        assert_eq!(warning.severity, severity, "{changes}");
        check_commands(warning, " -h ::1 -p ");
    }
    for harmless in [
        volatile(89, 0).as_str(),
        &volatile(44, 50),
        "health_backup_interval_seconds:60\nhealth_backup_age_seconds:120",
        "health_backup_interval_seconds:0\nhealth_backup_age_seconds:9999",
        "mem_logical:10\nmaxmemory:10\nmaxmemory_policy:allkeys-lru",
        "import_state:following\nslave_read_only:1",
        "health_cluster_auth:optional\ncluster_proof:none",
        "health_voters_configured:2\nraft_num_voting_nodes:3",
        &certificate(86_400, "no"),
    ] {
        assert_eq!(overview(harmless, Ok(info(3, ""))).health(), Health::Ok, "{harmless}");
    }
}

#[test]
fn only_an_older_binary_or_a_held_level_calls_for_finishing_the_upgrade() {
    use crate::level::{Level, Obstacle};
    let (id, level) = (crate::numbers::MemberId(3), Level::LOWEST);
    for (why, advice) in [
        (Obstacle::Silent(id), "Start that member"),
        (Obstacle::Former { slot: "memory-1".to_owned(), level }, "Wait for that node"),
        (Obstacle::Older(id, level), "Finish the upgrade"),
        (Obstacle::Setting, "Finish the upgrade"),
    ] {
        let changes = format!("raft_level:1\nraft_level_max:2\nraft_level_held_by:{why}");
        let warnings = overview(&changes, Ok(info(3, ""))).warnings();
        assert!(warnings[0].advice.starts_with(advice), "{why}: {}", warnings[0].advice);
    }
}

#[test]
fn members_in_different_cluster_modes_are_named() {
    let warnings = |third: &str| {
        let first = "raft_level_max:9\ncluster_enabled:0";
        overview(first, Ok(info(3, &format!("{third}\ncluster_enabled:1")))).warnings()
    };
    let [warning] = &warnings("raft_level_max:9")[..] else { panic!("not one warning") };
    assert_eq!(warning.text, "cluster-enabled is yes on [::1]:3, but no on [::1]:1.");
    for harmless in [
        "raft_level_max:8",
        "raft_level_max:9\nraft_state:joining",
        "raft_level_max:9\ncluster_enabled:0",
    ] {
        assert!(!warnings(harmless).iter().any(|it| it.text.contains("cluster-enabled")));
    }
}

#[test]
fn a_restore_is_doubtful_only_once_the_cluster_exists() {
    let field = "health_restore_warning:a newer backup is corrupt";
    let warns = |it: Overview| it.warnings().iter().any(|it| it.text.contains("may be incomplete"));
    assert!(warns(overview(field, Ok(info(3, "")))));
    let fresh = Info::parse(&format!("# Raft\nraft_dbid:\n{field}\n"));
    assert!(!warns(Overview::of_node("[::1]:1", fresh)));
}

#[test]
fn folded_members_are_listed_without_a_warning() {
    assert_eq!(overview("", Ok(info(3, ""))).folded(), None);
    let field = "health_folded:cores is 2";
    let overview = overview(field, Ok(info(3, field)));
    assert_eq!(overview.folded().as_deref(), Some("[::1]:1, [::1]:3: cores is 2"));
    assert_eq!(overview.health(), Health::Ok);
}

#[test]
fn load_without_a_backup_warns_unless_there_is_nothing_to_lose() {
    let unsaved = "health_load:source=folder,path=saved\nhealth_backups:0\n\
                   health_backup_interval_seconds:0\nmem_logical:9";
    for (changes, warns) in [
        ("", true),
        ("health_load:source=missing,path=saved", true),
        ("health_restored_from_time:5", true),
        ("health_load:source=missing,path=saved\nhealth_restored_from_time:5", false),
        ("health_load:source=none", false),
        ("health_load:source=folder\nhealth_load_file1:name=a,state=intact", false),
        ("health_backup_interval_seconds:60", false),
        ("mem_logical:0", false),
    ] {
        let warnings = overview(&format!("{changes}\n{unsaved}"), Ok(info(3, ""))).warnings();
        let command = warnings.first().and_then(|it| it.command.as_deref());
        let expected = warns.then_some("mayfly backup -h ::1 -p 1 saved --every 15m");
        assert_eq!(command, expected, "{changes}");
    }
}

fn certificate(seconds_left: i64, due: &str) -> String {
    format!(
        "health_certificate_file:a.crt\nhealth_certificate_seconds_left:{seconds_left}\n\
         health_certificate_due:{due}"
    )
}

#[test]
fn a_condition_that_only_a_follower_reports_counts() {
    for (changes, phrase, blocker) in [
        (certificate(300_000, "yes"), "a.crt on [::1]:3 expires in 3d", None),
        (certificate(-5, "yes"), "expired 5s ago", restart_blocker("", Some(-5))),
        ("raft_wrong_members:undecided".into(), "no majority", restart_blocker(UNDECIDED, None)),
        ("raft_wrong_members:2".into(), "diverged: 2", None),
        ("health_voters_configured:4".into(), "3 of the 4", None),
    ] {
        let overview = overview("raft_num_voting_nodes:3", Ok(info(3, &changes)));
        assert!(overview.warnings()[0].text.contains(phrase), "{changes}");
        assert_eq!(overview.restart_obstacle().as_deref(), blocker, "{changes}");
    }
}

#[test]
fn a_node_alone_judges_the_others_by_its_links() {
    let health = |changes| Overview::of_node("[::1]:2", info(2, changes)).health();
    assert_eq!(health(""), Health::Ok);
    assert_eq!(health("health_voters_gone:3=[::1]:3"), Health::Warning);
    assert_eq!(health("raft_leader_id:-1"), Health::Critical);
}

/// Five voters without a leader, as seen from member 2. Members 4 and 5 are gone.
fn after_lost_majority(first: Answer, third: Answer) -> Overview {
    let gone = |id| format!("raft_node{id}:id={id},state=connecting,voting=yes,addr=::1,port={id}");
    let mut answers = BTreeMap::from([("[::1]:1".to_owned(), first), ("[::1]:3".into(), third)]);
    answers.extend([4, 5].map(|id| (format!("[::1]:{id}"), Err("refused".to_owned()))));
    let own = survivor(2, "9:20", &[gone(4), gone(5)].join("\n"));
    Overview::of("localhost:7", own, &answers).with_cli_options(vec!["it's".to_owned()])
}

fn survivor(id: u64, last: &str, changes: &str) -> Info {
    let lost = "raft_state:quorum_lost\nraft_role:candidate\nraft_leader_id:-1";
    info(id, &format!("{changes}\n{lost}\nraft_last_log_id:{last}\nhealth_address:[::1]:{id}"))
}

#[test]
fn recovery_and_backup_use_the_survivor_with_the_most_recent_log() {
    let silent = || Err("timed out".to_owned());
    for (last, node, expected) in [("10:3", "::1 -p 3", "10:3"), ("9:20", "localhost -p 7", "9:20")]
    {
        let overview = after_lost_majority(silent(), Ok(survivor(3, last, "")));
        let cli = format!(r"mayfly call -h {node} 'it'\''s'");
        let recover = format!("{cli} RAFT.CLUSTER FORCE-RECOVER c1 {expected} ACCEPT-DATA-LOSS");
        let warning = &overview.warnings()[0];
        assert_eq!(warning.command, Some(recover));
        assert!(warning.advice.contains("[::1]:1 is running"), "{}", warning.advice);
        let set = format!("{cli} CONFIG SET quorum-reads");
        let download = cli.replace("mayfly call", "mayfly backup .");
        let backup = format!("{set} no && {download}; {set} yes");
        assert_eq!(overview.backup_command(), Some(backup));
    }
    let stale_reads = Ok(survivor(3, "10:3", "health_quorum_reads:no"));
    let backup = after_lost_majority(silent(), stale_reads).backup_command().unwrap();
    assert!(!backup.contains("CONFIG"), "{backup}");
}

#[test]
fn no_recovery_is_offered_while_a_majority_is_running() {
    let overview = after_lost_majority(Ok(survivor(1, "9:20", "")), Ok(survivor(3, "9:20", "")));
    let warning = &overview.warnings()[0];
    assert_eq!((warning.condition.name, &warning.command), ("quorum_lost", &None));
}

#[test]
fn a_join_has_the_leaders_estimate_also_after_its_snapshot() {
    let leader = "health_transfer1:id=9,phase=snapshot,percent=0,seconds_left=-1\n\
                  health_transfer2:id=3,phase=log,percent=80,seconds_left=7";
    let warning = &overview(leader, Ok(info(3, "raft_state:joining"))).warnings()[0];
    assert!(warning.text.ends_with("80% of the data loaded, about 7s left."), "{}", warning.text);
}

#[test]
fn hits_are_summed_and_evictions_are_counted_once() {
    let third = info(3, "keyspace_hits:5\nkeyspace_misses:2\nevicted_keys:40");
    let overview = overview("keyspace_hits:10\nkeyspace_misses:3\nevicted_keys:7", Ok(third));
    let json = overview.to_json().line();
    assert!(json.contains(r#""cache":{"hits":15,"misses":5,"evicted_keys":40,"#), "{json}");
}

/// The INFO of the only node of a shard, at the port of the same number. There are two shards.
fn shard(name: u64, changes: &str) -> Info {
    let line = |name| {
        format!(
            "shard{name}:name={name},reachable=yes,slots=2,ranges={name} 9{name},nodes=a:{name},\
             users=0x1"
        )
    };
    Info::parse(&format!(
        "# Raft\n{changes}\nraft_dbid:c{name}\nraft_node_id:1\nraft_state:up\nraft_role:leader\n\
         raft_is_voting:yes\nraft_leader_id:1\nhealth_address:a:{name}\ndb0:keys={name}\n\
         shard_name:{name}\nshard_option:{name}\nshard_phase:member\n{}\n{}",
        line(1),
        line(2)
    ))
}

fn two_shards(first_changes: &str, second: Answer) -> Shards {
    let own = Overview::of_node("a:1", shard(1, first_changes));
    Shards::of(own, &[("a:2".to_owned(), second)].into())
}

#[test]
fn each_fault_of_another_shard_has_its_warning() {
    let job = "shard_migration1:id=7,source=2,target=1,slots=5";
    let failure = "shard_migration_failure:target=1,slots=5,reason=no room,seconds_ago";
    for (changes, condition, phrase) in [
        ("raft_writes_paused:yes", "writes_paused", "Shard 2: Writes are paused"),
        ("shard_phase:joining\nshard_awaited:1,3", "shard_joining", "heard from the shards 1,3."),
        ("shard_phase:superseded", "shard_superseded", "Shard 2: Another cluster"),
        ("shard_dispute1:rival=3,yielded=,kept=4 7", "slots_disputed", "4,7, which that shard"),
        ("shard_restore_missing1:owner=1,keys=9", "restore_incomplete", "9 keys of the backup"),
        ("shard_unowned_ranges:3-9", "slots_unowned", "No shard owns the slots 3-9"),
        ("shard9:name=3,reachable=no,slots=4", "shard_unreachable", "its 4 slots fail"),
        ("shard9:name=3,reachable=yes,users=0x2", "shards_differ", "1, 2 versus 3"),
        (&format!("{job},stage=frozen,idle_seconds=30"), "migration_stuck", "stuck for 30s"),
        (&format!("{failure}=9"), "migration_failed", "failed 9s ago: no room."),
        ("shard_initial_shards:2", "shard_option_wrong", "initial-shards of a:2"),
        ("shard_initial_shards:1,2,3", "shard_option_wrong", "initial-shards of a:2"),
        ("shard_initial_shards:(none)", "shard_option_wrong", "initial-shards of a:2"),
        ("shard_login:rejected", "shard_option_wrong", "rejects the login of a:2"),
        ("shard_link_error1:to=1,error=x: NOAUTH y", "shard_unreachable", "login of shard 2"),
        ("shard_option:", "shard_option_wrong", "a:2 was not started with --shard 2"),
        ("shard_name:", "shard_option_wrong", "its cluster is not sharded"),
    ] {
        let all = two_shards("", Ok(shard(2, changes)));
        let [warning] = &all.warnings()[..] else { panic!("not one warning: {changes}") };
        assert_eq!((warning.condition.name, all.health()), (condition, warning.severity));
        assert!(warning.text.contains(phrase), "{}", warning.text);
        check_commands(warning, " -h a -p 2 ");
        assert!(all.overviews().all(|it| it.restart_blocker().is_none()), "{changes}");
    }
    for harmless in [
        format!("{job},stage=frozen,idle_seconds=2"),
        format!("{job},stage=queued,idle_seconds=900"),
        format!("{failure}=9\n{job},stage=copying,idle_seconds=0"),
        format!("{failure}=600"),
        "shard_initial_shards:2,1\nshard9:name=3,slots=0\nshard_login:rotated".to_owned(),
        "shard9:name=3,reachable=yes,nodes=".to_owned(),
    ] {
        assert_eq!(two_shards("", Ok(shard(2, &harmless))).health(), Health::Ok, "{harmless}");
    }
}

#[test]
fn a_problem_of_several_shards_is_shown_once() {
    let both = |stage| {
        format!(
            "shard_unowned_ranges:3\nshard_migration1:id=7,source=2,target=1,stage={stage},keys=4"
        )
    };
    let all = two_shards(&both("copying"), Ok(shard(2, &both("frozen"))));
    let [job] = &all.migrations()[..] else { panic!("not one migration") };
    assert_eq!((job.text("stage"), job.number("keys")), ("frozen", Some(4)));
    assert_eq!((all.warnings().len(), all.keys()), (1, 3));
}

#[test]
fn a_shard_that_does_not_answer_keeps_its_slots_and_addresses() {
    for (second, why) in [(Err("refused".to_owned()), "refused"), (Ok(shard(3, "")), "another")] {
        let all = two_shards("", second);
        let second = &all.listed()[1];
        assert_eq!((second.ranges().as_str(), second.members_up()), ("2,92", [0, 1]));
        assert!(all.warnings()[0].text.contains(why));
        assert_eq!(all.health(), Health::Warning);
    }
}

#[test]
fn skew_and_an_overcommitted_machine_are_reported() {
    let memory = |machine, used| {
        format!(
            "shard_machine:{machine}\nmem_logical:{used}\nmem_bound:100\ntotal_system_memory:200"
        )
    };
    for (first, (machine, second), expected) in [
        (99, ("b", 60), ""),
        (50, ("b", 0), ""),
        (99, ("b", 40), "shards_skewed"),
        (0, ("a", 0), "machine_overcommitted"),
    ] {
        let all = two_shards(&memory("a", first), Ok(shard(2, &memory(machine, second))));
        assert_eq!(String::from_iter(all.warnings().iter().map(|it| it.condition.name)), expected);
    }
}

#[test]
fn a_schedule_on_only_one_of_several_machines_is_a_warning() {
    for (first, others, host, expected) in [
        ("local=1,remote=0", "local=0,remote=1", "other", Health::Warning),
        ("local=1,remote=0", "local=1,remote=0", "[::1]", Health::Ok),
        ("local=1,remote=2", "local=1,remote=2", "other", Health::Ok),
        ("local=0,remote=1", "local=0,remote=1", "other", Health::Ok),
    ] {
        let info = |id, schedules| info(id, &format!("health_backup_schedules:{schedules}"));
        let answers = [1, 3].map(|id| (format!("[::1]:{id}"), Ok(info(id, others))));
        let mut overview = Overview::of("[::1]:2", info(2, first), &answers.into());
        overview.members[1].address = format!("{host}:2");
        assert_eq!(overview.health(), expected, "{first} on {host}");
    }
}

#[test]
fn a_flush_is_shown_with_the_command_that_brings_back_the_newest_data() {
    let flushes = "health_flush1:db=0,index=8,time=61001,age_seconds=9,keys=90,cache=no,user=ann\n\
                   health_flush2:db=1,index=8,time=61001,age_seconds=9,keys=10,cache=yes,user=ann";
    let folder = |time_ms| {
        format!(
            "slot_name:c\nhealth_load:source=folder,path=backups,slots=0-16383\n\
             health_load_file1:name=f,state=intact,slots=0-16383,time_ms={time_ms},keys=7"
        )
    };
    let kept = |db, index| format!("flushed_data0:db={db},index={index},time=61001\n");
    let from_backup = "; to undo it from the backup of 60s earlier, run on c:\nmayfly restore -h \
                       ::1 -p 2 backups --at 1970-01-01T00:01:01.000Z --keep-existing";
    let from_node = "; to undo it:\nmayfly restore -h ::1 -p 2 --snapshot --at \
                     1970-01-01T00:01:01.001Z --keep-existing";
    let from_rescue = from_backup.replace("60s", "0s").replace("01.000Z", "01.001Z");
    for (third, expected) in [
        (kept(0, 8) + &folder(1000), from_node),
        (kept(1, 9) + &kept(0, 8), from_node),
        (folder(61_001) + ",mark=snapshot", &from_rescue),
        (kept(1, 8) + &folder(1000), from_backup),
        (kept(0, 7) + &folder(1000), from_backup),
        (folder(62_000), "; no node has a copy"),
    ] {
        let overview = overview(flushes, Ok(info(3, &third)));
        let fact = "9s ago, databases 0, 1 (100 keys, by user ann)";
        assert_eq!(overview.recent_flushes().unwrap(), format!("{fact}{expected}"));
    }
    assert_eq!(overview("", Ok(info(3, ""))).recent_flushes(), None);
    for (index, is_offered) in [(7, true), (8, false)] {
        let own = format!(
            "{flushes}\nraft_kept_snapshot_index:{index}\nraft_kept_snapshot_time:31\n\
             raft_kept_snapshot_flushed:db0"
        );
        let shown = overview(&own, Ok(info(3, &folder(1000)))).recent_flushes().unwrap();
        assert_eq!(shown.ends_with("--snapshot --periodic --keep-existing"), is_offered, "{shown}");
    }
}

#[test]
fn the_bound_is_the_one_that_applies_to_the_policy() {
    let bound = |fields: &str| overview(fields, Ok(info(3, ""))).data_bound();
    let ceiling = format!("mem_ceiling:{}\nmaxmemory:0", 256 << 20);
    assert_eq!(bound(&format!("{ceiling}\nmem_bound:9\nmaxmemory_policy:allkeys-lru")), Some(9));
    let store = bound(&format!("{ceiling}\nmem_bound:0\nmaxmemory_policy:noeviction"));
    assert!(store.is_some_and(|bytes| (128 << 20..256 << 20).contains(&bytes)));
    assert_eq!(bound(""), None);
}

#[test]
fn the_p99_is_the_worst_of_any_member_in_the_last_seconds() {
    let points = |text| format!("timeline_now_ms:20000\ntimeline_points:{text}");
    let leader = points("9000 1 7000000 9 5;19000 1 300 - 5 0 0 0");
    let third = info(3, &points("15000 1 5000000 - 5;19000 1 200 - 5"));
    assert_eq!(overview(&leader, Ok(third)).recent_p99(), Some([Some(5_000_000), None]));
    assert_eq!(overview("", Ok(info(3, ""))).recent_p99(), None);
}

#[test]
fn prefixes_come_from_the_first_member_that_can_report_them() {
    let sources = Shards::of(overview("", Ok(info(3, ""))), &BTreeMap::new()).prefix_sources();
    let mut poll = PrefixPoll::default();
    let mut ask = |id: u64, fields: &str| {
        let address = format!("[::1]:{id}");
        assert_eq!(poll.addresses(&sources), [address.as_str()]);
        let found = poll.read(&sources, &[(address, Ok(info(id, fields)))].into());
        (found.is_searching, found.problems.concat(), found.table.rows)
    };
    let (searching, none) = ((true, String::new(), Vec::new()), Vec::new());
    let too_old = (false, "[::1]:3: key prefixes need Mayfly 0.8 or later".to_owned(), none);
    assert_eq!(
        [ask(2, ""), ask(1, "prefixes_state:hidden")],
        [searching.clone(), searching.clone()]
    );
    assert_eq!(ask(3, ""), too_old);
    assert_eq!(ask(2, "raft_state:loading\nprefixes_state:searching"), too_old);
    assert_eq!(ask(1, "prefixes_state:searching"), searching);
    let complete = "prefixes_state:complete\nprefixes_age_ms:1\n\
                    prefix0:pattern=keys=:*,database=3,keys=2,bytes=9,no_ttl_bytes=0,saved_bytes=0";
    let (is_searching, _, rows) = ask(1, complete);
    assert_eq!(
        (is_searching, rows[0].pattern.as_str(), rows[0].totals.keys),
        (false, "keys=:*", 2)
    );
}

#[test]
fn removal_is_advised_only_for_a_member_that_nothing_replaces() {
    let unlinked = "raft_node9:id=3,state=connecting";
    let fresh = Info::parse("# Raft\nraft_state:joining\nraft_join_refusal:its level is too low");
    let remove = Some("mayfly call -h ::1 -p 2 RAFT.NODE REMOVE 3");
    for (third, command, phrase) in [
        (Err("refused".to_owned()), remove, "refused"),
        (Ok(info(3, "raft_dbid:c2")), remove, "another cluster"),
        (Ok(info(7, "")), None, "a new process"),
        (Ok(fresh), None, "this address: its level is too low"),
        (Ok(info(3, "raft_state:stopping")), None, "shutting down"),
    ] {
        let warning = &overview(unlinked, third).warnings()[0];
        assert_eq!(warning.command.as_deref(), command, "{phrase}");
        assert!(warning.text.contains(phrase), "{}", warning.text);
    }
    let mut elsewhere = overview(unlinked, Err("refused".to_owned()));
    elsewhere.members[2].has_namesake = true;
    assert_eq!(elsewhere.warnings()[0].command, None);
}

#[test]
fn the_refusal_of_a_joining_member_replaces_its_progress() {
    let leader = "health_transfer1:id=3,phase=snapshot,percent=5,seconds_left=7";
    let third = info(3, "raft_state:joining\nraft_join_refusal:the data needs 9 MB");
    let warning = &overview(leader, Ok(third)).warnings()[0];
    assert!(warning.text.ends_with("cannot join: the data needs 9 MB."), "{}", warning.text);
}

#[test]
fn a_flush_of_another_shard_is_an_alarm_and_no_skew() {
    for (rest, alarm, is_skewed) in [
        ("age_seconds=9,refilled=no", Some("data was flushed 9s ago"), false),
        ("age_seconds=90000,refilled=no", None, false),
        ("age_seconds=9,refilled=yes", None, true),
        ("age_seconds=9,refilled=no\ndb0:keys=9,expires=0", None, true),
        ("age_seconds=9,refilled=no\ndb0:keys=9,expires=9", Some("data was flushed 9s ago"), false),
    ] {
        let flush = format!("health_flush1:db=0,index=8,time=1,keys=9,{rest}");
        let second = shard(2, &format!("mem_logical:0\nmem_bound:100\n{flush}"));
        let all = two_shards("mem_logical:99\nmem_bound:100", Ok(second));
        assert_eq!(all.flush_alarm().as_deref(), alarm);
        assert_eq!(all.warnings().len(), usize::from(is_skewed), "{rest}");
    }
}

#[test]
fn the_zone_that_holds_the_majority_is_named() {
    for (zones, expected) in [
        (["a", "b", "a"], Some("of 3 voters, 2 in a, 1 in b; losing a would lose the majority")),
        (["a", "b", "c"], Some("1 in c; the majority survives the loss of any zone")),
        (["a", "b", ""], Some("1 in b; 1 in an unknown zone")),
        (["", "", ""], None),
    ] {
        let info = |id: u64| info(id, &format!("availability_zone:{}", zones[id as usize - 1]));
        let answers = [1, 3].map(|id| (format!("[::1]:{id}"), Ok(info(id))));
        let all = Shards::of(Overview::of("[::1]:2", info(2), &answers.into()), &BTreeMap::new());
        let text = all.facts().into_iter().find(|it| it.name == "Zones").map(|it| it.text);
        assert_eq!(text.is_some(), expected.is_some());
        assert!(text.zip(expected).is_none_or(|(text, end)| text.ends_with(end)), "{zones:?}");
    }
}

#[test]
fn an_event_appears_once_whichever_members_report_it() {
    let timeline = |now_ms: u64, events: &[&str]| {
        let lines = events.iter().zip(1..).map(|(it, at)| format!("timeline_event{at}:{it}\n"));
        Info::parse(&format!("# Timeline\ntimeline_now_ms:{now_ms}\n{}", String::from_iter(lines)))
    };
    let infos = [
        timeline(90_000, &["0 cluster election won", "80000 node note x", "81000 node note x"]),
        timeline(5000, &["-5500 cluster note x", "1000 cluster election won", "2000 node note y"]),
    ];
    let events = merge_events(infos.iter());
    let events = Vec::from_iter(events.iter().map(|it| (it.age_ms, it.text)));
    assert_eq!(events, [(3000, "y"), (9000, "x"), (10_500, "x"), (90_000, "won")]);
}

#[test]
fn a_voter_that_shrinks_the_cache_shows_what_takes_its_memory() {
    let third = info(3, "mem_pool_clients:9000000\nmem_pool_replication:5");
    let warning = &overview(&shrunk("pressure"), Ok(third)).warnings()[0];
    assert!(warning.text.ends_with("for the buffers of its clients (9M)."), "{}", warning.text);
    assert!(warning.advice.ends_with("about 4M instead of 3M."), "{}", warning.advice);
}
