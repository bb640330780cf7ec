//! Connection commands, which the node answers. Only CLIENT UNBLOCK and RESET also change
//! replicated state.

use super::blocking::unblock;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, Forward, Handler, Keys, NodeCommand, SessionCommand,
};

const QUERY: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);
const CLIENT: Flags = Flags::of(&[QUERY, Flags::NOSCRIPT]);
const CLIENT_ADMIN: Flags = Flags::of(&[CLIENT, Flags::ADMIN]);
const FAST: Flags = Flags::of(&[QUERY, Flags::FAST]);
const GREETING: Flags = Flags::of(&[FAST, Flags::NOSCRIPT, Flags::NO_AUTH, Flags::ALLOW_BUSY]);

const TRACKING: &str = "O(1). Some options may cost more.";
const ALL_CLIENTS: &str = "O(N) where N is the number of clients.";

/// The arguments that select clients in CLIENT LIST and CLIENT KILL.
macro_rules! filters {
    () => {
        "client-type:oneof?='TYPE'(normal:token='NORMAL' master:token='MASTER' \
         primary:token='PRIMARY' slave:token='SLAVE' replica:token='REPLICA' \
         pubsub:token='PUBSUB') client-id:integer?*='ID' username:string?='USER' \
         addr:string?='ADDR' laddr:string?='LADDR' \
         skipme:oneof?='SKIPME'(yes:token='YES' no:token='NO') maxage:integer?='MAXAGE' \
         name:string?='NAME' idle:integer?='IDLE' flags:string?='FLAGS' \
         lib-name:string?='LIB-NAME' lib-ver:string?='LIB-VER' db:integer?='DB' \
         capa:string?='CAPA' ip:string?='IP' not-client-type:oneof?='NOT-TYPE'(\
         normal:token='NORMAL' master:token='MASTER' primary:token='PRIMARY' slave:token='SLAVE' \
         replica:token='REPLICA' pubsub:token='PUBSUB') not-client-id:integer?*='NOT-ID' \
         not-username:string?='NOT-USER' not-addr:string?='NOT-ADDR' \
         not-laddr:string?='NOT-LADDR' not-name:string?='NOT-NAME' not-flags:string?='NOT-FLAGS' \
         not-lib-name:string?='NOT-LIB-NAME' not-lib-ver:string?='NOT-LIB-VER' \
         not-db:integer?='NOT-DB' not-capa:string?='NOT-CAPA' not-ip:string?='NOT-IP'"
    };
}

/// The argument that says which nodes a command covers.
macro_rules! scope {
    () => {
        "scope:oneof?='SCOPE'(node:token='NODE' cluster:token='CLUSTER')"
    };
}
pub(super) use scope;

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("connection", since, complexity, summary)
}

const fn client(
    name: &'static str,
    arity: i16,
    flags: Flags,
    since: &'static str,
    complexity: &'static str,
    summary: &'static str,
) -> CommandSpec {
    let docs = docs(since, complexity, summary);
    CommandSpec::node(name, arity, flags, NodeCommand::Client, docs)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::node("auth", -2, GREETING, NodeCommand::Auth,
        docs("1.0.0", "O(1)", "Logs the connection in as a user."))
        .takes("username:string?^6.0.0 password:string").forwards(Forward::Local),
    CommandSpec::container("client", -2, Flags::empty(), Handler::Node(NodeCommand::Client),
        SUBCOMMANDS,
        docs("2.4.0", "Depends on the subcommand.", "Inspects and manages client connections."))
        .costs(Plain).forwards(Forward::Local),
    CommandSpec::node("echo", 2, FAST, NodeCommand::Echo,
        docs("1.0.0", "O(1)", "Returns its argument."))
        .takes("message:string").forwards(Forward::Local),
    CommandSpec::node("hello", -1, GREETING, NodeCommand::Hello,
        docs("6.0.0", "O(1)", "Negotiates the protocol version."))
        .takes("arguments:block?(protover:integer username_password:block?='AUTH'(username:string \
            password:string) clientname:string?='SETNAME')")
        .forwards(Forward::Local),
    CommandSpec::node("ping", -1, Flags::FAST, NodeCommand::Ping,
        docs("1.0.0", "O(1)", "Checks that the node responds."))
        .takes("message:string?")
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .forwards(Forward::Local),
    CommandSpec::node("quit", -1, GREETING, NodeCommand::Quit,
        docs("1.0.0", "O(1)", "Closes the connection."))
        .superseded("7.2.0", "just closing the connection").forwards(Forward::Local),
    CommandSpec::session("reset", 1, GREETING, SessionCommand::Reset,
        docs("6.2.0", "O(1)", "Restores the connection's initial state."))
        .samples(&[""]).forwards(Forward::Local),
    CommandSpec::node("select", 2, FAST, NodeCommand::Select,
        docs("1.0.0", "O(1)", "Switches to another database."))
        .takes("index:integer").forwards(Forward::Local),
    CommandSpec::node("wait", 3, Flags::NOSCRIPT, NodeCommand::Wait,
        Docs::new("generic", "3.0.0", "O(1)",
            "Counts the other nodes that have all previous writes."))
        .takes("numreplicas:integer timeout:integer")
        .in_categories(Categories::CONNECTION)
        .tips(&["request_policy:all_shards", "response_policy:agg_min"]).forwards(Forward::Local),
    CommandSpec::node("waitaof", 4, Flags::NOSCRIPT, NodeCommand::Waitaof,
        Docs::new("generic", "7.2.0", "O(1)", "Counts synced append-only files: always none."))
        .takes("numlocal:integer numreplicas:integer timeout:integer")
        .in_categories(Categories::CONNECTION).forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    client("caching", 3, CLIENT, "6.0.0", "O(1)",
        "Turns key tracking on or off for the next command.")
        .takes("mode:oneof(yes:token='YES' no:token='NO')"),
    client("capa", -3, Flags::of(&[CLIENT, Flags::ALLOW_BUSY]), "8.0.0", "O(1)",
        "Declares the client's capabilities.")
        .takes("capability:string*"),
    client("getname", 2, CLIENT, "2.6.9", "O(1)", "Returns the connection's name."),
    client("getredir", 2, CLIENT, "6.0.0", "O(1)",
        "Returns the client that receives the invalidations."),
    client("help", 2, QUERY, "5.0.0", "O(1)", "Lists the subcommands."),
    client("id", 2, CLIENT, "5.0.0", "O(1)", "Returns the connection's id."),
    client("info", 2, CLIENT, "6.2.0", "O(1)", "Describes this connection.")
        .varies(),
    client("kill", -3, CLIENT_ADMIN, "2.4.0", ALL_CLIENTS, "Disconnects clients.")
        .takes(concat!("filter:oneof(ip:port:string~2.8.12 new-format:oneof*(", filters!(), ")) ",
            scope!()))
        .forwards(Forward::ClientKill),
    client("list", -2, CLIENT_ADMIN, "2.4.0", ALL_CLIENTS, "Lists connections.")
        .takes(concat!(filters!(), " ", scope!()))
        .varies().forwards(Forward::ClientList),
    client("maint_notifications", -3, CLIENT, "8.8.0", "O(1)",
        "Asks for a MOVING push message before the node stops.")
        .takes("enabled:oneof(on:token='ON' off:token='OFF') \
            endpoint-type:string?='MOVING-ENDPOINT-TYPE'"),
    client("no-evict", 3, CLIENT_ADMIN, "7.0.0", "O(1)",
        "Exempts the connection from client eviction.")
        .takes("enabled:oneof(on:token='ON' off:token='OFF')"),
    client("no-touch", 3, CLIENT, "7.2.0", "O(1)",
        "Keeps the client's reads from updating LRU and LFU data.")
        .takes("enabled:oneof(on:token='ON' off:token='OFF')"),
    client("pause", -3, CLIENT_ADMIN, "3.0.0", "O(1)",
        "Delays commands for a given time.")
        .takes(concat!("timeout:integer mode:oneof?^6.2.0(write:token='WRITE' all:token='ALL') ",
            scope!()))
        .forwards(Forward::ClientPause),
    client("reply", 3, CLIENT, "3.2.0", "O(1)", "Turns replies on or off.")
        .takes("on_off_skip:oneof(on:token='ON' off:token='OFF' skip:token='SKIP')"),
    client("setinfo", 4, CLIENT, "7.2.0", "O(1)", "Records the client library's name or version.")
        .takes("attr:oneof(libname:string='LIB-NAME' libver:string='LIB-VER')")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    client("setname", 3, CLIENT, "2.6.9", "O(1)", "Names the connection.")
        .takes("connection-name:string")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    client("tracking", -3, CLIENT, "6.0.0", TRACKING, "Turns invalidation messages on or off.")
        .takes("status:oneof(on:token='ON' off:token='OFF') client-id:integer?='REDIRECT' \
            prefix:string?*+='PREFIX' bcast:token?='BCAST' optin:token?='OPTIN' \
            optout:token?='OPTOUT' noloop:token?='NOLOOP'"),
    client("trackinginfo", 2, CLIENT, "6.2.0", "O(1)", "Shows the connection's tracking settings."),
    client("unpause", 2, CLIENT_ADMIN, "6.2.0", "O(1)", "Ends CLIENT PAUSE.")
        .takes(scope!()).forwards(Forward::ClientPause),
    CommandSpec::engine("unblock", -3, Flags::of(&[CLIENT_ADMIN, Flags::LOGGED]), Keys::NONE,
        unblock,
        docs("5.0.0", "O(log N) where N is the number of waiting clients.",
            "Interrupts a client's blocking command."))
        .takes("client-id:integer timeout_error:oneof?(timeout:token='TIMEOUT' \
            error:token='ERROR')")
        .sends(Nothing).samples(&["1"]).forwards(Forward::ClientUnblock),
];
