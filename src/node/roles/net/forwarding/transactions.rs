//! Forwards a transaction at EXEC: as one request, or as one for each of its hash slots.

use std::collections::BTreeMap;

use crate::base::limits::BATCH_BYTES_MAX;
use crate::engine::base::slot::Layout;
use crate::engine::command::batch::{Arguments, Batch, Command};
use crate::engine::command::spec;
use crate::engine::command::table::is_light;
use crate::engine::state::sharding::Route;
use crate::engine::state::sharding::routing::{cross_slot, route_in};
use crate::net::ring::Ring;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::pending_exec::PendingExec;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::upstream::protocol::{COMMAND, DATABASE};
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::reader::{build, elements_of};
use crate::node::shared::session::Transaction;
use crate::numbers::Ticket;
use crate::shard::SLOT_COUNT;

use super::plain_client::watch_failed;
use super::split::{self, Combine, failure};
use super::{Forwarding, home};

/// What all parts of a transaction have in common.
#[derive(Clone, Copy)]
struct Envelope {
    kind: Kind,
    database: u8,
    caching: Option<bool>,
}

fn route_of(command: &Command<'_>, layout: Layout) -> Route {
    route_in(layout, command.database, command.id, &command.arguments)
}

/// The slots of the queued commands.
pub(super) fn route(transaction: &Transaction, layout: Layout) -> Route {
    transaction.commands.commands().fold(Route::NoKeys, |all, it| all.and(route_of(&it, layout)))
}

/// The slots of all keys of the queued commands.
pub(super) fn slots(transaction: &Transaction, layout: Layout) -> impl Iterator<Item = u16> {
    transaction.commands.commands().flat_map(move |it| match route_of(&it, layout) {
        Route::NoKeys => Vec::new(),
        Route::Slot(slot) => vec![slot],
        Route::CrossSlot => with_argv(&it, |argv| split::slots(spec(it.id), argv)),
    })
}

/// At least the memory that splitting a transaction adds.
pub(super) fn added_bytes(transaction: &Transaction, layout: Layout) -> usize {
    let parts = transaction.queued_count().min(SLOT_COUNT.into());
    let split =
        transaction.commands.commands().filter(|it| route_of(it, layout) == Route::CrossSlot);
    let added = split.map(|it| with_argv(&it, |argv| split::added_bytes(spec(it.id), argv)));
    parts * (split::PART_BYTES + size_of::<Batch>()) + added.sum::<usize>()
}

pub(super) fn with_argv<T>(command: &Command<'_>, run: impl FnOnce(&[&[u8]]) -> T) -> T {
    let name = command.name();
    run(&std::iter::once(&*name)
        .chain(command.arguments.iter().copied())
        .collect::<Arguments<'_>>())
}

impl Forwarding {
    /// Returns false if the transaction can run on any shard, and is therefore not forwarded.
    pub(crate) fn start_transaction(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        transaction: &Transaction,
        ticket: Ticket,
        env: &Env,
    ) -> bool {
        client.session.note_queued_caching(&transaction.asides);
        if transaction.writes && transaction.gives_data {
            client.window.writes.add();
        }
        let expected_bytes = client.window.expected_with_next();
        let (plain, context) = self.context(ring, client, env);
        let (session, topology) = (context.session, &context.forwarding.topology);
        let kind = match plain.watch {
            Some(_) => Kind::Watched,
            None if transaction.writes => Kind::Write,
            None => Kind::Read,
        };
        let caching = session.tracking.as_ref().and_then(|tracking| tracking.caching);
        let envelope = Envelope { kind, database: session.database, caching };
        let (layout, commands) = (topology.layout, &transaction.commands);
        let route = route(transaction, layout).and(plain.watch.unwrap_or(Route::NoKeys));
        let is_split = route == Route::CrossSlot
            && kind != Kind::Watched
            && context.env.settings.split_transactions
            && commands.commands().all(|command| is_divisible(&command, layout));
        let first = plain.queue.len();
        let logs_reads = kind == Kind::Read
            && route != Route::NoKeys
            && plain.reads.logs_next(|| expected_bytes)
            && commands.attached().is_empty()
            && commands.commands().all(|it| is_light(it.id));
        let route = match route {
            Route::NoKeys if kind != Kind::Watched => match home::slot_of_all(commands, layout) {
                Some(slot) => Route::Slot(slot),
                None => return false,
            },
            route => route,
        };
        if commands.bytes() > BATCH_BYTES_MAX {
            let lens = |it: Command<'_>| {
                with_argv(&it, |argv| Vec::from_iter(argv.iter().map(|it| it.len())))
            };
            plain.queue.encoded.reserve(commands.commands().flat_map(lens));
        }
        let mut has_steps = false;
        match route {
            Route::Slot(slot) if kind != Kind::Watched || plain.is_watching(slot, topology) => {
                envelope.push(Target::Slot(slot), commands, &mut plain.queue);
            }
            Route::CrossSlot if is_split => {
                has_steps = envelope.push_split(commands, layout, &mut plain.queue);
            }
            Route::CrossSlot => plain.queue.push_reply(build(|it| it.error(&cross_slot(layout)))),
            Route::NoKeys | Route::Slot(_) => plain.queue.push_reply(watch_failed(session)),
        }
        if logs_reads {
            plain.queue.log_reads_from(first);
        }
        if transaction.ends_locally() {
            client.exec = Some(Box::new(PendingExec::new(transaction)));
            client.await_exec();
        } else if has_steps {
            client.await_replies();
        }
        client.window.add(true, ticket);
        self.send(ring, client, env);
        true
    }
}

fn is_divisible(command: &Command<'_>, layout: Layout) -> bool {
    route_of(command, layout) != Route::CrossSlot
        || with_argv(command, |argv| split::stride(spec(command.id), argv).is_some())
}

impl Envelope {
    fn push(self, target: Target, commands: &Batch, queue: &mut Queue) {
        queue.encoded.offered.extend(commands.attached().iter().map(|it| it.bytes()));
        queue.add_caching(self.caching);
        queue.add_command(&[b"MULTI"]);
        let mut database = self.database;
        for command in commands.commands() {
            if std::mem::replace(&mut database, command.database) != database {
                queue.encoded.add(&[COMMAND, DATABASE, database.to_string().as_bytes()]);
            }
            with_argv(&command, |argv| queue.add_command(argv));
        }
        queue.push(target, self.kind, &[b"EXEC"]);
        queue.encoded.offered.clear();
    }

    /// Commands without keys, such as PUBLISH, follow in a second step, once all others have
    /// succeeded. Returns whether there are any.
    fn push_split(self, commands: &Batch, layout: Layout, queue: &mut Queue) -> bool {
        let mut parts: BTreeMap<Option<u16>, Batch> = BTreeMap::new();
        let (mut sources, mut attached) = (Vec::new(), commands.attached().iter().peekable());
        for command in commands.commands() {
            let own = command.arguments.iter().filter_map(|arg| attached.next_if(|it| it.is(arg)));
            let (own, mut slots) = (Vec::from_iter(own.cloned()), Vec::new());
            let mut add = |slot: Option<u16>, arguments: &[&[u8]]| {
                let part = parts.entry(slot).or_default();
                part.offer(own.clone());
                part.push(command.id, command.database, arguments);
                part.offer(Vec::new());
                slots.push(slot);
            };
            let mut combine = Combine::First;
            match route_of(&command, layout) {
                Route::NoKeys => add(None, &command.arguments),
                Route::Slot(slot) => add(Some(slot), &command.arguments),
                Route::CrossSlot => with_argv(&command, |argv| {
                    combine =
                        split::split(spec(command.id), argv, |it, argv| add(Some(it), &argv[1..]));
                }),
            }
            sources.push((combine, slots));
        }
        let keyless = parts.remove(&None);
        let (has_steps, is_write) = (keyless.is_some(), self.kind == Kind::Write);
        let slots = Vec::from_iter(parts.keys().copied().chain([None]));
        let count = parts.len();
        for (slot, part) in parts.into_iter().filter_map(|(slot, part)| Some((slot?, part))) {
            self.push(Target::Slot(slot), &part, queue);
        }
        let finish = move |replies: Vec<Vec<u8>>| {
            failure(&replies, is_write).unwrap_or_else(|| {
                let mut arrays = BTreeMap::new();
                arrays.extend(slots.iter().zip(replies.iter().map(|it| elements_of(it))));
                let mut reply = build(|reply| reply.array(sources.len()));
                reply.reserve_exact(replies.iter().map(Vec::len).sum());
                for (combine, slots) in &sources {
                    let next = |slot| arrays.get_mut(slot).and_then(Iterator::next);
                    let parts = slots.iter().map(next).map(|it| it.unwrap_or(b"$-1\r\n"));
                    combine.append(&Vec::from_iter(parts), is_write, &mut reply);
                }
                reply
            })
        };
        queue.merge_last(count, move |mut replies, queue, topology| {
            let Some(keyless) = keyless.filter(|_| failure(&replies, is_write).is_none()) else {
                return finish(replies);
            };
            let home = home::slot_of_all(&keyless, layout).map(Target::Slot);
            self.push(home.unwrap_or(Target::Shard(topology.own)), &keyless, queue);
            queue.merge_last(1, move |last, _, _| {
                replies.extend(last);
                finish(replies)
            });
            Vec::new()
        });
        has_steps
    }
}
