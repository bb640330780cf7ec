//! Runs real client libraries and applications against a cluster that loses its leader.
//!
//! Each scenario is a program in the client's language. It gets three ports, and does a bounded
//! amount of work. The first port is the leader's, and the others usually belong to a round-robin
//! load balancer for the followers. Partway through, the program asks the test to kill the leader
//! with SIGKILL and restart it as a new member at the same address. Some programs ask for a rolling
//! restart instead. `MAYFLY_BALANCER` is the port of a load balancer for all three nodes. A program
//! passes only if it completes all its work.
//!
//! `tests/run install` installs the clients pinned in `requirements.txt` and `package-lock.json`
//! into `target/python` and `target/node`, and the rest as Debian packages.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod balancer;
mod growing;
mod redis_rs;
mod redis_rs_discovery;
mod same_port;
mod scenario;
mod sharded;
mod tools;

use support::{client, cluster, process, wait};

use cluster::Layout;
use scenario::{BALANCER, c, go, node, node_with, php, python, python_with, ruby, steady};

/// Gives clients on a busy machine time to move. A node exits as soon as they have.
const PATIENT: &str = "--layout folded --maint-notifications-timeout 15s --shutdown-timeout 30";

const CLUSTER_MODE: &str = "--layout folded --cluster-enabled yes";

#[test]
fn redis_py_takes_its_tour() {
    python("redis_py.py", Layout::Folded);
}

#[test]
fn a_large_redis_py_pipeline_runs_once() {
    python("redis_py_pipeline.py", Layout::Folded);
}

#[test]
fn redis_py_locks_exclude_each_other() {
    python("redis_py_lock.py", Layout::Split);
}

#[test]
fn a_sliding_window_limiter_admits_exactly_its_limit() {
    python("redis_py_limiter.py", Layout::Folded);
}

#[test]
fn the_example_of_the_page_of_uses_works() {
    python_with("uses.py", CLUSTER_MODE);
}

#[test]
fn node_redis_takes_its_tour() {
    node("node_redis.mjs", Layout::Folded);
}

#[test]
fn redis_py_uses_bloom_filters() {
    python("bloom.py", Layout::Folded);
}

#[test]
fn node_redis_uses_bloom_filters() {
    node("bloom.mjs", Layout::Folded);
}

#[test]
fn redis_py_and_redis_om_use_json_documents() {
    python("documents.py", Layout::Folded);
}

#[test]
fn node_redis_uses_json_documents() {
    node("documents.mjs", Layout::Folded);
}

#[test]
fn ioredis_takes_its_tour() {
    node("ioredis.mjs", Layout::Split);
}

#[test]
fn the_cluster_client_of_redis_py_fails_over() {
    python_with("redis_py.py", CLUSTER_MODE);
}

#[test]
fn the_cluster_client_of_node_redis_fails_over() {
    node_with("node_redis.mjs", CLUSTER_MODE);
}

#[test]
fn the_cluster_client_of_ioredis_fails_over() {
    node_with("ioredis.mjs", CLUSTER_MODE);
}

#[test]
fn redis_rs_takes_its_tour() {
    redis_rs::tour(Layout::Folded);
}

#[test]
fn redis_rs_finds_nodes_by_itself() {
    redis_rs_discovery::tour(Layout::Split);
}

#[test]
fn rq_does_every_job() {
    python("rq_jobs.py", Layout::Folded);
}

#[test]
fn celery_does_every_task() {
    python("celery_tasks.py", Layout::Split);
}

#[test]
fn dramatiq_does_every_job() {
    python("dramatiq_jobs.py", Layout::Split);
}

#[test]
fn huey_does_every_task() {
    python("huey_jobs.py", Layout::Folded);
}

#[test]
fn django_caches_and_keeps_sessions() {
    python("django_site.py", Layout::Split);
}

#[test]
fn express_keeps_sessions_and_limits() {
    node("express.mjs", Layout::Folded);
}

#[test]
fn socket_io_reaches_clients_of_all_servers() {
    node("socket_io.mjs", Layout::Split);
}

#[test]
fn bullmq_does_every_job() {
    node("bullmq.mjs", Layout::Folded);
}

#[test]
fn bullmq_drains_a_store_that_is_full_of_compressed_jobs() {
    node_with("full_bullmq.mjs", "--layout folded --maxmemory 2mb --compress-values yes");
}

#[test]
fn a_lock_in_lua_excludes_and_wakes() {
    node("lua_lock.mjs", Layout::Split);
}

#[test]
fn sidekiq_does_every_job() {
    ruby("sidekiq.rb", Layout::Folded);
}

#[test]
fn jobs_survive_the_node_of_their_blocked_workers() {
    python_with("waiting.py", Layout::Folded.option());
}

#[test]
fn phpredis_takes_its_tour() {
    php("phpredis.php", Layout::Folded);
}

#[test]
fn clients_of_sentinel_follow_the_leader() {
    node_with("sentinel.mjs", Layout::Folded.option());
}

#[test]
fn requests_outlast_a_rolling_restart() {
    python_with("rolling.py", Layout::Folded.option());
}

#[test]
fn requests_in_javascript_outlast_a_rolling_restart() {
    node_with("rolling.mjs", Layout::Split.option());
}

#[test]
fn redis_py_moves_between_nodes_without_errors() {
    same_port::python("moving.py", PATIENT);
}

#[test]
fn redis_py_moves_behind_a_balancer_without_errors() {
    python_with("moving.py", PATIENT);
}

#[test]
fn node_redis_moves_between_nodes_without_errors() {
    node_with("moving.mjs", &format!("{PATIENT} --maint-notifications-libraries node-redis"));
}

#[test]
fn node_redis_moves_behind_a_balancer_without_errors() {
    node_with(
        "moving_balanced.mjs",
        &format!("{PATIENT} --maint-notifications-endpoint {BALANCER}"),
    );
}

#[test]
fn node_redis_still_reconnects_after_a_rolling_restart() {
    node_with("reconnecting.mjs", PATIENT);
}

#[test]
fn node_redis_reads_from_replicas_while_one_is_dead() {
    node_with("dead_replica.mjs", CLUSTER_MODE);
}

#[test]
fn socket_io_and_bullmq_find_all_their_peers_through_a_balancer() {
    node_with("balanced.mjs", Layout::Split.option());
}

#[test]
fn portalocker_valkey_glide_and_a_client_side_cache_work_through_a_balancer() {
    python_with("balanced.py", Layout::Folded.option());
}

#[test]
fn valkey_glide_finds_one_primary_if_followers_are_replicas() {
    python_with("glide_addresses.py", "--layout folded --follower-role replica");
}

#[test]
fn laravel_caches_locks_and_queues() {
    php("laravel.php", Layout::Split);
}

#[test]
fn perl_learns_of_the_other_sentinels() {
    steady("/usr/bin/perl", "redis_pm.pl", Layout::Folded);
}

#[test]
fn anyevent_gets_every_message() {
    steady("/usr/bin/perl", "anyevent.pl", Layout::Folded);
}

#[test]
fn redis_lua_makes_each_transfer_once() {
    steady("lua5.1", "redis_lua.lua", Layout::Folded);
}

#[test]
fn hiredis_pipelines_in_order() {
    c("hiredis.c", Layout::Folded);
}

#[test]
fn tcl_consumes_a_stream() {
    steady("tclsh", "streams.tcl", Layout::Folded);
}

#[test]
fn eredis_draws_each_ticket_once() {
    steady("escript", "eredis.escript", Layout::Folded);
}

#[test]
fn redigo_books_each_order_once() {
    go("redigo.go", Layout::Folded);
}
