//! The gate that a new client passes, and the rights that its handshake gives it.

use std::net::SocketAddr;

use crate::net::ring::Ring;
use crate::tls::{Gate, Port};

use super::{Client, Ending, NetRole, guard};
use crate::node::commands;
use crate::node::session::Face;

impl NetRole {
    /// The gate of the port at `local`. The discovery port is of the same kind as the port that it
    /// tells its clients of.
    pub(super) fn gate(&self, face: Face, local: SocketAddr) -> Gate {
        let keys = self.settings.locks.keys();
        let has_tls = match face {
            Face::Data => keys.options.port != 0 && keys.options.port == local.port(),
            Face::Discovery => keys.options.announces_tls,
        };
        keys.gate(if has_tls { Port::Tls } else { Port::Plain })
    }

    /// Looks at a client ahead of its first command. A handshake is over by then.
    #[cold]
    pub(super) fn greet(&mut self, ring: &mut Ring, client: &mut Client) {
        client.is_greeted = true;
        let Some(tls) = ring.session(client.connection) else { return };
        if self.keeps_out(&client.session) {
            client.ending = Ending::Now;
            return self.turn_away(ring, client.connection, guard::PROTECTED);
        }
        let (tls, session) = (tls.lock(), &mut client.session);
        session.is_node = tls.is_node();
        let field = self.settings.locks.keys().options.user_field;
        let Some(field) = field.filter(|_| !session.is_node && session.face == Face::Data) else {
            return;
        };
        let names = tls.names(field);
        let mut users = names.iter().filter_map(|name| self.users.of(session.face).get(name));
        if let Some(user) = users.find(|user| user.flags().contains(&"on")) {
            session.authenticated = true;
            session.become_user(user);
        } else if let Some(name) = names.first() {
            commands::deny_login(b"AUTH", name, session, &self.view());
        }
    }
}
