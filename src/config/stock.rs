//! Tests that the stock configuration files of Redis 7.0 to 8.8 and Valkey 8.0 to 9.1 load.

use super::NodeConfig;

/// Every setting in those files. The Redis 7.0 values are Debian's.
const LINES: &str = r#"
bind 127.0.0.1 -::1
protected-mode yes
port 6379
tcp-backlog 511
timeout 0
tcp-keepalive 300
daemonize yes
pidfile /run/redis/redis-server.pid
loglevel notice
logfile /var/log/redis/redis-server.log
databases 16
always-show-logo no
set-proc-title yes
proc-title-template "{title} {listen-addr} {server-mode}"
stop-writes-on-bgsave-error yes
rdbcompression yes
rdbchecksum yes
dbfilename dump.rdb
rdb-del-sync-files no
dir /var/lib/redis
replica-serve-stale-data yes
replica-read-only yes
repl-diskless-sync yes
repl-diskless-sync-delay 5
repl-diskless-sync-max-replicas 0
repl-diskless-load disabled
repl-disable-tcp-nodelay no
replica-priority 100
acllog-max-len 128
lazyfree-lazy-eviction no
lazyfree-lazy-expire no
lazyfree-lazy-server-del no
replica-lazy-flush no
lazyfree-lazy-user-del no
lazyfree-lazy-user-flush no
oom-score-adj no
oom-score-adj-values 0 200 800
disable-thp yes
appendonly no
appendfilename "appendonly.aof"
appenddirname "appendonlydir"
appendfsync everysec
no-appendfsync-on-rewrite no
auto-aof-rewrite-percentage 100
auto-aof-rewrite-min-size 64mb
aof-load-truncated yes
aof-use-rdb-preamble yes
aof-timestamp-enabled no
slowlog-log-slower-than 10000
slowlog-max-len 128
latency-monitor-threshold 0
notify-keyspace-events ""
hash-max-listpack-entries 512
hash-max-listpack-value 64
list-max-listpack-size -2
list-compress-depth 0
set-max-intset-entries 512
zset-max-listpack-entries 128
zset-max-listpack-value 64
hll-sparse-max-bytes 3000
stream-node-max-bytes 4096
stream-node-max-entries 100
activerehashing yes
client-output-buffer-limit normal 0 0 0
client-output-buffer-limit replica 256mb 64mb 60
client-output-buffer-limit pubsub 32mb 8mb 60
hz 10
dynamic-hz yes
aof-rewrite-incremental-fsync yes
rdb-save-incremental-fsync yes
jemalloc-bg-thread yes
locale-collate ""
set-max-listpack-entries 128
set-max-listpack-value 64
hide-user-data-from-log yes
dual-channel-replication-enabled no
rdb-version-check strict
commandlog-execution-slower-than 10000
commandlog-slow-execution-max-len 128
commandlog-request-larger-than 1048576
commandlog-large-request-max-len 128
commandlog-reply-larger-than 1048576
commandlog-large-reply-max-len 128
array-slice-size 4096
array-sparse-kmax 10
array-sparse-kmin 5
"#;

#[test]
fn stock_files_start_a_node_and_ignored_settings_are_logged() {
    let path = std::env::temp_dir().join(format!("mayfly-stock-{}.conf", std::process::id()));
    std::fs::write(&path, LINES).unwrap();
    let config = NodeConfig::load(Some(&path), &[]);
    std::fs::remove_file(&path).unwrap();
    let config = config.unwrap_or_else(|error| panic!("{error}"));
    assert_eq!((config.port, config.exposure()), (6379, None));
    let remarks = config.settings.remarks();
    let warned = remarks.iter().filter(|(level, _)| *level == log::Level::Warn);
    let names: Vec<&str> = warned.filter_map(|(_, text)| text.split(' ').next()).collect();
    assert_eq!(names, ["daemonize", "pidfile"]);
    assert_eq!(remarks.len(), 1 + names.len(), "all others are logged in one line");
}
