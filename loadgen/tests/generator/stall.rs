//! Tests the generator on servers that stall, fail and go away.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::mpsc;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use mayfly_loadgen::measure::record::LATENCY_US_MAX;
use mayfly_loadgen::measure::verify::Counter;
use mayfly_loadgen::workload::keys::Distribution;
use mayfly_loadgen::workload::load::{Keys, Load, Pace, Work, Workload};
use mayfly_loadgen::workload::schedule::Arrival;
use mayfly_loadgen::workload::template::{Placeholders, Template};

use crate::operations::{self, measure};
use crate::server::{Answer, serve};

const PING: &[u8] = b"PING\r\n";
const STALL: Duration = Duration::from_secs(1);
const CLIENTS: usize = 4;

fn load(server: SocketAddr, template: Template, pace: Pace, requests: u64) -> Load {
    let base = operations::load(vec![server], Work::Mix(Workload::of_one(template)), requests);
    Load { clients: CLIENTS, keys: Keys { count: 1, ..base.keys }, pace, ..base }
}

fn ping(server: SocketAddr, pace: Pace, requests: u64) -> Load {
    load(server, Template::raw(PING.to_vec(), Placeholders::Literal), pace, requests)
}

/// A server that answers, except that all connections wait for `STALL` at request `stall_at`.
fn stalling_server(stall_at: u64) -> SocketAddr {
    let gate = Mutex::new(());
    serve(PING.len(), move |number, _| {
        let _passed = gate.lock().unwrap();
        if number == stall_at {
            support::wait::rest(STALL);
        }
        Answer::Reply(b"+PONG\r\n")
    })
}

fn longer_than(histogram: &Histogram<u64>, time: Duration) -> u64 {
    histogram.count_between(time.as_micros() as u64, LATENCY_US_MAX)
}

#[test]
fn a_stall_is_in_the_latency_of_all_requests_that_were_due_in_it() {
    let pace = Pace::Rate { per_second: 1000.0, arrival: Arrival::Constant };
    let measured = measure(ping(stalling_server(500), pace, 2000));
    let totals = &measured.totals;
    assert_eq!((totals.ok, totals.errors.total()), (2000, 0));
    let service = totals.latencies.service.as_ref().unwrap();
    assert_eq!((totals.latencies.response.len(), service.len()), (2000, 2000));
    // Half of the thousand that were due in the stall had to wait for half of it or longer.
    let due = longer_than(&totals.latencies.response, STALL / 2);
    assert!(due >= 450, "{due} requests were due in the first half of the stall");
    // Measured from the send time, only the in-flight requests were slow. A slow machine may add
    // some.
    let sent = longer_than(service, STALL / 2);
    assert!((1..due / 4).contains(&sent), "{sent} requests were on their way");
    assert!(totals.latencies.response.value_at_quantile(0.99) >= 900_000);
    assert!(totals.backlog_max >= 900, "a backlog of {}", totals.backlog_max);
}

#[test]
fn a_closed_loop_sees_one_slow_request_for_each_connection() {
    let measured = measure(ping(stalling_server(500), Pace::AnswerDriven, 2000));
    let totals = &measured.totals;
    assert_eq!((totals.ok, totals.latencies.service.is_none()), (2000, true));
    let slow = longer_than(&totals.latencies.response, STALL * 9 / 10);
    // A slow machine may add some; an open loop would have seen a thousand.
    assert!((1..=10 * CLIENTS as u64).contains(&slow), "{slow} slow requests");
    assert!(measured.seconds() >= 1.0);
}

#[test]
fn every_request_is_answered_or_counted_by_its_error() {
    let server = serve(PING.len(), |number, _| match number % 100 {
        7 => Answer::Close,
        8 | 9 => Answer::Reply(b"-CLUSTERDOWN No raft leader\r\n"),
        10 => Answer::Reply(b"$-1\r\n"),
        _ => Answer::Reply(b"+PONG\r\n"),
    });
    let measured = measure(ping(server, Pace::AnswerDriven, 1000));
    let totals = &measured.totals;
    let errors: Vec<_> = totals.errors.iter().collect();
    let count = |code| errors.iter().find(|(known, _)| *known == code).map(|(_, count)| *count);
    assert_eq!(
        (count("connection lost"), count("CLUSTERDOWN")),
        (Some(10), Some(20)),
        "{errors:?}"
    );
    assert_eq!((totals.ok, totals.nil), (970, 10));
    assert_eq!(totals.latencies.response.len(), 970, "errors have no latency");
    let first = totals.finishes[0].first_error.as_deref();
    assert_eq!(first, Some("CLUSTERDOWN No raft leader"));
}

#[test]
fn warm_up_requests_are_not_counted() {
    let server = serve(PING.len(), |_, _| Answer::Reply(b"+PONG\r\n"));
    for pace in [Pace::AnswerDriven, Pace::Rate { per_second: 2000.0, arrival: Arrival::Constant }]
    {
        let mut load = ping(server, pace, 300);
        load.warmup = Duration::from_millis(100);
        let totals = measure(load).totals;
        // Replies to the last requests of the warm-up may come after it.
        let measured = totals.ok;
        assert!((300..=600).contains(&measured), "{measured} replies");
    }
}

#[test]
fn connections_go_on_to_a_server_that_is_there() {
    let dying = serve(PING.len(), |_, _| Answer::Close);
    let alive = serve(PING.len(), |_, _| Answer::Reply(b"+PONG\r\n"));
    let mut load = ping(dying, Pace::AnswerDriven, 1000);
    load.servers.push(alive);
    let totals = measure(load).totals;
    assert_eq!(totals.ok + totals.errors.total(), 1000);
    assert!(totals.ok >= 900, "{} requests found the server that lives", totals.ok);
}

#[test]
fn the_server_gets_each_request_whole_and_once() {
    let template =
        Template::new(&[b"GET".to_vec(), b"key:__rand_int__".to_vec()], Placeholders::Patched);
    let prefix = b"*2\r\n$3\r\nGET\r\n$16\r\nkey:".to_vec();
    let seen = Arc::new(Mutex::new(HashSet::new()));
    let server = serve(template.request().len(), {
        let seen = Arc::clone(&seen);
        move |_, request| {
            let key = request.strip_prefix(&prefix[..]).unwrap().to_vec();
            assert!(seen.lock().unwrap().insert(key), "a key came twice");
            Answer::Reply(b"$3\r\nabc\r\n")
        }
    });
    let mut load = load(server, template.repeat(7), Pace::AnswerDriven, 1001);
    (load.threads, load.pipeline, load.clients) = (2, 7, 5);
    load.keys = Keys { distribution: Distribution::Sequential, count: 5000 };
    let totals = measure(load).totals;
    assert_eq!((totals.ok, totals.errors.total(), seen.lock().unwrap().len()), (1001, 0, 1001));
}

#[test]
fn a_server_that_loses_or_doubles_what_it_acknowledged_is_found_out() {
    let request = b"*2\r\n$4\r\nINCR\r\n$5\r\nv:0:0\r\n";
    let counters = Mutex::new(HashMap::<Vec<u8>, i64>::new());
    let server = serve(request.len(), move |number, request| {
        let mut counters = counters.lock().unwrap();
        let counter = counters.entry(request.to_vec()).or_default();
        *counter += match number {
            150 => -2,
            400 => 2,
            _ => 1,
        };
        match number {
            // It ran, and its reply never comes.
            600 => Answer::Close,
            _ => Answer::Text(format!(":{counter}\r\n")),
        }
    });
    let mut load = ping(server, Pace::AnswerDriven, 1000);
    load.work = Work::Counters { prefix: "v".to_owned(), reads: 0 };
    load.clients = 1;
    let measured = measure(load);
    let counters = &measured.totals.finishes[0].counters;
    let sum = |of: fn(&Counter) -> u64| counters.iter().map(of).sum::<u64>();
    assert_eq!(counters.len(), 1);
    assert_eq!(sum(|counter| counter.faults.doubled), 1);
    assert_eq!(sum(|counter| counter.faults.lost), 3);
    assert_eq!((sum(|counter| counter.faults.stale), measured.totals.ok), (0, 999));
    // The duplicated increment is also counted as unknown.
    assert_eq!(sum(|counter| counter.unknown), 2);
}

#[test]
fn a_run_ends_in_time_although_nobody_answers() {
    let (_never, silence) = mpsc::channel::<()>();
    let silence = Mutex::new(silence);
    let server = serve(PING.len(), move |_, _| {
        let _disconnected = silence.lock().unwrap().recv();
        Answer::Close
    });
    let pace = Pace::Rate { per_second: 1000.0, arrival: Arrival::Poisson };
    let mut load = ping(server, pace, u64::MAX);
    load.requests = None;
    load.duration = Some(Duration::from_millis(200));
    let measured = measure(load);
    let finish = &measured.totals.finishes[0];
    assert_eq!((measured.totals.ok, finish.unanswered), (0, CLIENTS as u64));
    assert_eq!(finish.due, finish.unanswered + finish.unsent);
    assert!((100..400).contains(&finish.due), "{} were due in 200 ms", finish.due);
    assert!(finish.unsent_ns > 0);
}

#[test]
fn no_request_is_due_before_all_connections_are_greeted() {
    let greeted = Mutex::new(0);
    let server = serve(PING.len(), move |number, request| {
        if request == PING {
            let is_early = *greeted.lock().unwrap() < CLIENTS;
            return Answer::Reply(if is_early { b"-EARLY\r\n" } else { b"+PONG\r\n" });
        }
        if number == 0 {
            support::wait::rest(STALL / 4);
        }
        *greeted.lock().unwrap() += 1;
        Answer::Reply(b"+OK\r\n")
    });
    let mut load = ping(server, Pace::Rate { per_second: 1000.0, arrival: Arrival::Constant }, 50);
    (load.greeting.bytes, load.greeting.replies, load.threads) = (b"AUTH\r\n".to_vec(), 1, 2);
    let began = Instant::now();
    let measured = measure(load);
    assert_eq!((measured.totals.ok, measured.totals.errors.total()), (50, 0));
    assert!(Duration::from_nanos(measured.elapsed_ns) + STALL / 4 <= began.elapsed());
}

#[test]
fn requests_succeed_only_with_the_wait_behind_them() {
    let pipeline = b"PING\r\nPING\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n2\r\n$4\r\n5000\r\n";
    let server = serve(pipeline.len(), move |number, request| match number {
        _ if request != pipeline => Answer::Close,
        0 => Answer::Reply(b"+OK\r\n+OK\r\n:1\r\n"),
        1 => Answer::Reply(b"-OOM full\r\n$-1\r\n:2\r\n"),
        2 => Answer::Reply(b"+OK\r\n+OK\r\n-ERR unknown command\r\n"),
        3 => Answer::Close,
        _ => Answer::Reply(b"+OK\r\n+OK\r\n:3\r\n"),
    });
    let mut load = ping(server, Pace::AnswerDriven, 20);
    let workload = Workload::of_one(Template::raw(PING.to_vec(), Placeholders::Literal));
    (load.work, load.pipeline, load.clients) = (Work::Mix(workload.waiting_for(Some(2))), 2, 1);
    let totals = measure(load).totals;
    let expected = [("too few replicas", 2), ("OOM", 1), ("ERR", 2), ("connection lost", 2)];
    assert_eq!(totals.errors.iter().collect::<Vec<_>>(), expected);
    assert_eq!((totals.ok, totals.nil), (13, 1));
}

#[test]
fn requests_that_are_due_just_before_the_end_are_sent() {
    let server = serve(PING.len(), |_, _| Answer::Reply(b"+PONG\r\n"));
    let mut load = ping(server, Pace::Rate { per_second: 1e8, arrival: Arrival::Constant }, 10);
    load.duration = Some(Duration::from_nanos(100));
    let totals = measure(load).totals;
    assert_eq!((totals.ok, totals.finishes[0].unsent), (10, 0));
}
