//! The events in the life of a client connection: accept, drain and close.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::STOPPING_NO_LEADER_TIMEOUT;
use crate::client::{PLAIN_RESERVE_REQUEST, RESERVE_REQUEST};
use crate::engine::state::acl::User;
use crate::net::ring::{Connection, Ring};
use crate::net::socket;
use crate::node::commands::{self, Wait};
use crate::node::memory::sockets::ReceiveBuffer;
use crate::node::roles::net::NetRole;
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::client::{Client, Closing, redirects};
use crate::node::roles::net::features::{access, pubsub, replicas, reserve, tracking};
use crate::node::shared::mail::{AdminCommand, ConnectionOrder};
use crate::node::shared::session::{ListenerKind, Session};
use crate::numbers::Millis;

/// Shown for a socket whose address the kernel no longer reports.
const UNKNOWN_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// TCP does not tell a half-close from a close. A client that ends its input right after a request
/// may still read the reply, whereas one that has waited this long first has timed out.
const TIMED_OUT_MS: Millis = 100;

impl NetRole {
    /// Assigns a new connection to one of the net roles, round-robin.
    pub(crate) fn on_accepted(&mut self, ring: &mut Ring, socket: socket2::Socket) {
        let target = self.next_net;
        self.next_net = (target + 1) % self.env.mailboxes.nets.len();
        if target == usize::from(self.env.stream) {
            self.adopt(ring, socket, ListenerKind::Data);
        } else {
            self.env.mailboxes.nets[target].send(ConnectionOrder::Accepted(socket));
        }
    }

    /// Accepts a connection to the discovery port. This role serves all clients of that port.
    pub(crate) fn on_sentinel_accepted(&mut self, ring: &mut Ring, socket: socket2::Socket) {
        self.adopt(ring, socket, ListenerKind::Discovery);
    }

    pub(crate) fn adopt(&mut self, ring: &mut Ring, socket: socket2::Socket, kind: ListenerKind) {
        if self.drain.is_stopping() {
            return;
        }
        let env = &self.env;
        let address = |address: std::io::Result<socket2::SockAddr>| {
            address.ok().and_then(|address| socket::address_of(&address)).unwrap_or(UNKNOWN_ADDRESS)
        };
        let (peer, local) = (address(socket.peer_addr()), address(socket.local_addr()));
        env.shared.clients.counters.accepted.fetch_add(1, Relaxed);
        let connected = env.shared.clients.counters.connected.fetch_add(1, Relaxed) + 1;
        if let Err(error) = socket::set_keepalive(&socket, env.settings.tcp_keepalive) {
            log::debug!("cannot set TCP keepalive; the client may have disconnected: {error}");
        }
        let pools = env.shared.ledger.pools();
        let receive_buffer = match local {
            // The kernel charges the sender.
            socket::UNIX_ADDRESS => ReceiveBuffer::default(),
            _ => ReceiveBuffer::open(
                &socket,
                pools,
                connected,
                &env.shared.net.pressure.socket_bytes,
            ),
        };
        let gate = access::tls_gate(kind, local, env);
        let (is_plain, fd) = (gate.takes_only_plain(), socket.as_raw_fd());
        let connection = ring.adopt_through(socket, gate);
        ring.outlive_reset(connection);
        ring.start_metering(connection, pools.encrypted_output());
        ring.limit_receives(connection, self.pool.window.bytes());
        let mut session = Session::new(
            env.shared.net.client_ids.take(),
            peer,
            local,
            self.users.for_listener(kind).default_user(),
            env.now.monotonic_ms,
        );
        (session.face, session.fd) = (kind, fd);
        session.other_port = redirects::other_port(&session, env);
        session.unix_path =
            (local == socket::UNIX_ADDRESS).then(|| env.settings.shared().get("unixsocket").into());
        let is_over_limit = connected > env.settings.maxclients || self.pool.is_full();
        // Where a handshake may follow, protected mode waits for the first bytes.
        let is_denied = is_plain && access::protected_mode_denies(&session, &self.users, env);
        if is_over_limit || is_denied {
            env.shared.clients.counters.connected.fetch_sub(1, Relaxed);
        }
        if is_denied {
            let error = if is_over_limit { reserve::MAX_CLIENTS } else { access::PROTECTED_MODE };
            return access::reject(ring, connection, error, env);
        }
        self.clients.insert(Client {
            is_over_limit,
            receive_buffer,
            ..Client::new(connection, session)
        });
        if is_over_limit {
            env.shared.net.refused.note_over_limit(connected <= env.settings.maxclients);
            self.reserve.add(ring, connection, &mut self.clients, env);
        }
    }

    #[cold]
    pub(super) fn grow_receive_buffer(&self, ring: &Ring, client: &mut Client) {
        let Some(socket) = ring.socket(client.connection) else { return };
        let is_bulk = client.partial_argument.is_some() || client.session.is_direct;
        let position = (client.session.totals.received_bytes, self.env.now.monotonic_ms);
        client.receive_buffer.grow(socket, self.env.shared.ledger.pools(), position, is_bulk);
    }

    /// Serves a thread of this node. Its user is not in the ACL, so no change there affects it.
    pub(crate) fn adopt_own_thread(&mut self, ring: &mut Ring, socket: socket2::Socket) {
        if self.drain.is_stopping() {
            return;
        }
        let (id, user) = (self.env.shared.net.client_ids.take(), Arc::new(User::default_user()));
        let address = socket::UNIX_ADDRESS;
        let mut session = Session::new(id, address, address, &user, self.env.now.monotonic_ms);
        (session.is_peer, session.is_node) = (true, true);
        (session.is_direct, session.no_evict) = (true, true);
        session.name = b"mayfly-sharding".to_vec();
        let client = Client::new(ring.adopt(socket), session);
        let (has_sent, is_over_limit, is_own_thread) = (true, true, true);
        self.clients.insert(Client { has_sent, is_over_limit, is_own_thread, ..client });
    }

    /// Whether the connection is a client or a forwarding link of this role.
    pub(crate) fn owns(&self, connection: Connection) -> bool {
        self.clients.get(connection).is_some() || self.is_link(connection)
    }

    #[inline]
    pub(super) fn is_link(&self, connection: Connection) -> bool {
        self.forwarding.as_ref().is_some_and(|it| it.is_link(connection))
    }

    /// Identifies a client by its certificate and its first bytes.
    #[cold]
    pub(super) fn on_first_bytes(&mut self, ring: &mut Ring, client: &mut Client, bytes: &[u8]) {
        client.has_sent = true;
        access::identify(ring, client, &self.users, &self.env);
        client.session.is_direct = (client.session.is_peer || bytes.starts_with(RESERVE_REQUEST))
            && !bytes.starts_with(PLAIN_RESERVE_REQUEST);
        if client.is_over_limit {
            reserve::screen(ring, client, bytes, &self.env);
        }
    }

    /// The client has closed its side, or reset the connection. Everything that it has sent still
    /// runs, up to a command that blocks or is paused.
    pub(crate) fn on_ended(&mut self, ring: &mut Ring, connection: Connection) {
        let Some(mut client) = self.clients.take(connection) else { return ring.close(connection) };
        if client.is_over_limit && !client.has_sent {
            reserve::screen(ring, &mut client, &[], &self.env);
        }
        self.on_hang_up(ring, &mut client);
        client.close_after_input(ring);
        self.clients.put_back(client);
    }

    /// Ends the wait of a client that sends no more. Some of its input may be unread.
    pub(crate) fn on_hang_up(&mut self, ring: &mut Ring, client: &mut Client) {
        let waited_ms = self.env.now.monotonic_ms.saturating_sub(client.session.active_at_ms);
        let is_reset = ring.is_reset(client.connection);
        match client.hold() {
            _ if client.session.is_blocked => {
                // A blocked client that has disconnected must not be given an element, so the end
                // of its session enters the log before any later command.
                ring.close(client.connection);
                self.cleanup.end_session(client);
                self.cleanup.propose(&mut self.pass, &self.env);
            }
            // The cleanup returns what a blocking command has taken, and ends a DELMATCH.
            Hold::Blocking | Hold::Suspended(_)
                if is_reset && client.input_bytes() == 0 && client.exec.is_none() =>
            {
                ring.close(client.connection);
            }
            _ if is_reset && self.env.leaderless_ms.is_some() => ring.close(client.connection),
            _ if waited_ms < TIMED_OUT_MS && !is_reset => {}
            Hold::Suspended(Wait::Admin(
                AdminCommand::AwaitReplicas { .. } | AdminCommand::WaitReady { .. },
            )) => ring.close(client.connection),
            _ if self.env.leaderless_ms.is_some() => self.refuse_input(ring, client),
            _ => {}
        }
    }

    /// All queued output of the connection has been sent.
    pub(crate) fn on_drained(&mut self, ring: &mut Ring, connection: Connection) {
        let Some(client) = self.clients.get_mut(connection) else { return };
        replicas::on_drained(client, &self.env);
        tracking::send_owed_flush(ring, client, &self.env);
        let is_plain = client.plain.is_some();
        if client.window.deferred_reads().is_some() {
            self.resubmit_deferred(connection);
        }
        if is_plain {
            self.on_plain_drained(ring, connection);
        }
        self.release(ring, connection, &Hold::OutputBackpressure);
    }

    pub(crate) fn on_closed(&mut self, connection: Connection) {
        if let Some(forwarding) = &mut self.forwarding {
            forwarding.on_link_closed(connection);
        }
        self.remove_client(connection);
    }

    pub(crate) fn remove_client(&mut self, connection: Connection) {
        let Some(mut client) = self.clients.take(connection) else { return };
        let env = &self.env;
        client.session.subscriptions.clear();
        replicas::on_closed(&client, env);
        commands::end_monitor(&mut client.session, &env.shared.observed);
        client.session.stop_tracking();
        pubsub::collect_changes(&mut client, &mut self.pass, env);
        tracking::report_change(&mut client, env);
        let (forwarding, is_stopping) = (self.forwarding.as_ref(), self.drain.is_stopping());
        let is_detached =
            forwarding.is_some_and(|it| it.detach(&client, is_stopping, &mut self.pass, env));
        if client.session.is_known {
            match is_detached {
                true => self.cleanup.cancel_blocking(client.session.id),
                false => self.cleanup.end_session(&client),
            }
            if client.session.is_blocked {
                self.cleanup.propose(&mut self.pass, env);
            }
        }
        if let Some(forwarding) = &mut self.forwarding {
            forwarding.on_client_closed(&mut client, env);
        }
        client.set_blocked(false, env);
        if !client.is_over_limit {
            env.shared.clients.counters.connected.fetch_sub(1, Relaxed);
        }
        self.waits.unpark(&mut client, env);
    }

    /// Starts a graceful shutdown: every command received so far is answered, unless it is paused,
    /// and each connection is closed after its last reply.
    pub(crate) fn stop(&mut self, ring: &mut Ring) {
        self.drain.begin();
        self.maintenance.end();
        self.gate.pause.is_final = true;
        self.gate.sharding.stop_holding();
        self.resume_settled(ring);
        self.env.holds_until_ms =
            self.env.now.monotonic_ms + STOPPING_NO_LEADER_TIMEOUT.as_millis() as Millis;
        self.on_leaderless(ring, None);
        // The remote sessions of this node's own clients end with those.
        self.close_clients(ring, |it| !it.remote.is_some_and(|it| it.is_local));
    }

    /// Closes each of these clients after the reply to the last command that it has sent so far.
    pub(crate) fn close_clients(&mut self, ring: &mut Ring, is_meant: fn(&Client) -> bool) {
        let closed = self.clients.iter().filter(|it| is_meant(it));
        for connection in Vec::from_iter(closed.map(|client| client.connection)) {
            let Some(mut client) = self.clients.take(connection) else { continue };
            ring.pause(connection);
            if *client.hold() == Hold::Suspended(Wait::Stop) {
                client.end_hold();
                client.closing = Closing::AfterReplies;
            }
            if client.session.is_blocked && client.plain.as_ref().is_some_and(|it| it.is_busy) {
                self.forwarding().cancel_blocked(ring, &client);
            } else if client.session.is_blocked {
                // A lock token may still reach the client, so its locks last until it is closed.
                self.cleanup.cancel_blocking(client.session.id);
            }
            client.close_after_input(ring);
            self.clients.put_back(client);
        }
    }
}
