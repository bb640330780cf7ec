//! Small applications, each of which checks its own promise.
//!
//! They use only what a Redis client could. They know whether an event has hit their own node, and
//! of the setup only whether it is a cache and needs TLS.

mod broadcast;
mod bulk;
mod bystander;
mod cache;
mod feeds;
mod locks;
mod queue;
pub mod report;
mod scanner;
mod sessions;
mod slow_clients;
mod tracking;

use std::sync::Arc;
use std::thread;

use support::rng::Rng;

use super::connection::Connection;
use super::endpoints::{Endpoints, User};
use super::verdict::Outcome;

/// The database for keys that a cache may evict.
pub const CACHED: u8 = 0;
/// The databases that must keep their keys.
pub const STORED: u8 = 1;
pub const SCANNED: u8 = 2;
/// The database that fills the rest of the memory.
pub const BALLAST: u8 = 3;

/// The name, database and code of each.
pub const APPLICATIONS: &[(&str, u8, Kind)] = &[
    ("bystander", STORED, steady::<bystander::Bystander>()),
    ("cache", CACHED, steady::<cache::Cache>()),
    ("sessions", STORED, steady::<sessions::Sessions>()),
    ("queue", STORED, steady::<queue::Queue>()),
    ("stream", STORED, steady::<feeds::StreamReader>()),
    ("subscriber", STORED, steady::<feeds::Subscriber>()),
    ("locks", STORED, steady::<locks::Locks>()),
    ("tracking", STORED, steady::<tracking::Tracking>()),
    ("scanner", SCANNED, steady::<scanner::Scanner>()),
    ("broadcast", STORED, Kind::Surge(broadcast::run)),
    ("bulk", CACHED, Kind::Surge(bulk::run)),
    ("report", STORED, Kind::Surge(report::run)),
    ("slow_readers", STORED, Kind::Surge(slow_clients::read)),
    ("slow_uploaders", CACHED, Kind::Surge(slow_clients::upload)),
];

#[derive(Clone, Copy)]
pub enum Kind {
    /// Light work that never stops. Each node is the home of one instance.
    Steady(fn() -> Box<dyn Application>),
    /// Heavy work that runs once during each event, with a random node as its home.
    Surge(fn(&mut Clients, &Surge<'_>) -> Outcome),
}

const fn steady<A: Application + Default + 'static>() -> Kind {
    Kind::Steady(|| Box::new(A::default()))
}

pub trait Application: Send {
    /// Runs before the first event.
    fn prepare(&mut self, _: &mut Clients) -> Outcome {
        Ok(())
    }

    /// Does a little work. After a failure, the next round gets new connections.
    fn round(&mut self, clients: &mut Clients) -> Outcome;

    /// Runs after the last event.
    fn audit(&mut self, _: &mut Clients) -> Outcome {
        Ok(())
    }
}

pub struct Surge<'a> {
    /// How many have run before it.
    pub number: u64,
    /// Reports that its clients are in place, which the event waits for.
    pub begin: &'a dyn Fn(),
    pub is_event_over: &'a dyn Fn() -> bool,
}

/// The connections of one instance of an application.
pub struct Clients {
    pub endpoints: Arc<Endpoints>,
    pub home: usize,
    database: u8,
    rng: Rng,
    at_home: Option<Connection>,
    by_node: Vec<Option<Connection>>,
}

impl Clients {
    pub fn new(endpoints: &Arc<Endpoints>, home: usize, database: u8, seed: u64) -> Self {
        let (endpoints, rng) = (Arc::clone(endpoints), Rng::new(seed));
        let by_node = endpoints.ports.iter().map(|_| None).collect();
        Self { endpoints, home, database, rng, at_home: None, by_node }
    }

    pub fn disconnect(&mut self, is_chosen: impl Fn(&Connection) -> bool) {
        for slot in self.by_node.iter_mut().chain([&mut self.at_home]) {
            slot.take_if(|it| is_chosen(it));
        }
    }

    pub fn move_home(&mut self) {
        self.disconnect(|_| true);
        self.home = self.rng.below(self.by_node.len() as u64) as usize;
    }

    /// A key that no other instance uses.
    fn key(&self, name: &str) -> String {
        format!("{name}@{}", self.home)
    }

    fn connect(&self, node: usize) -> Outcome<Connection> {
        Connection::open(&self.endpoints, node, User::Application, self.database)
    }

    /// Opens groups of connections to the home node, all groups at once.
    fn crowd(&self, groups: usize, size: usize) -> Outcome<Vec<Vec<Connection>>> {
        let group = || (0..size).map(|_| self.connect(self.home)).collect::<Outcome<_>>();
        thread::scope(|scope| {
            let threads: Vec<_> = (0..groups).map(|_| scope.spawn(group)).collect();
            threads.into_iter().map(|it| it.join().unwrap()).collect()
        })
    }

    /// The connection to the home node, whatever is happening to that.
    fn home(&mut self) -> Outcome<&mut Connection> {
        self.home_with(&[])
    }

    /// Like [`Clients::home`]. A new connection first sends `setup`.
    fn home_with(&mut self, setup: &[&str]) -> Outcome<&mut Connection> {
        if self.at_home.is_none() {
            let mut connection = self.connect(self.home)?;
            setup.iter().try_for_each(|command| connection.call(command).map(drop))?;
            self.at_home = Some(connection);
        }
        Ok(self.at_home.as_mut().unwrap())
    }

    /// Another connection, to a random healthy node, as a load balancer would choose it.
    fn any(&mut self) -> Outcome<&mut Connection> {
        let node = *self.rng.pick(&self.endpoints.healthy()).unwrap_or(&self.home);
        self.at(node)
    }

    fn at(&mut self, node: usize) -> Outcome<&mut Connection> {
        if self.by_node[node].is_none() {
            self.by_node[node] = Some(self.connect(node)?);
        }
        Ok(self.by_node[node].as_mut().unwrap())
    }
}

/// A value of about this size in which every part depends on `stamp`.
fn value(stamp: u64, bytes: usize) -> String {
    format!("{stamp:09}.").repeat(bytes.div_ceil(10))
}
