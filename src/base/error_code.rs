//! Classifies the error replies of other nodes and servers. Each caller decides what to retry.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorCode {
    Ask,
    Busy,
    ClusterDown,
    Loading,
    MasterDown,
    MaxClients,
    Moved,
    /// Also a request that is too large to be parsed before authentication.
    NoAuth,
    NoCluster,
    NoPerm,
    Protocol,
    Timeout,
    TryAgain,
    UnknownCommand,
    WrongPass,
    Other,
}

impl ErrorCode {
    /// `text` is an error reply without its `-`. Only its start counts, since the rest may quote a
    /// key.
    pub(crate) fn of(text: &str) -> Self {
        // Other servers may put ERR before a code, or leave it out before a message.
        let says = |start| text.strip_prefix("ERR ").unwrap_or(text).starts_with(start);
        match text.split(' ').next().unwrap_or_default() {
            "ASK" => Self::Ask,
            "BUSY" => Self::Busy,
            "CLUSTERDOWN" => Self::ClusterDown,
            "LOADING" => Self::Loading,
            "MASTERDOWN" => Self::MasterDown,
            "MOVED" => Self::Moved,
            "NOCLUSTER" => Self::NoCluster,
            "TIMEOUT" => Self::Timeout,
            "TRYAGAIN" => Self::TryAgain,
            _ if says("NOAUTH") || says("Protocol error: unauthenticated") => Self::NoAuth,
            _ if says("NOPERM") => Self::NoPerm,
            _ if says("WRONGPASS") => Self::WrongPass,
            _ if says("Protocol error") => Self::Protocol,
            _ if says("max number of clients") => Self::MaxClients,
            _ if says("unknown command") => Self::UnknownCommand,
            _ => Self::Other,
        }
    }

    /// Whether the login is missing, wrong or insufficient.
    pub(crate) fn is_denial(self) -> bool {
        matches!(self, Self::NoAuth | Self::NoPerm | Self::WrongPass)
    }

    /// Whether the command has not run, so that client libraries send its whole pipeline again.
    pub(crate) fn invites_retry(self) -> bool {
        matches!(self, Self::ClusterDown | Self::Loading | Self::NoCluster)
    }

    /// Whether the node lacks its data or its leader for now.
    pub(crate) fn is_outage(self) -> bool {
        matches!(self, Self::ClusterDown | Self::Loading | Self::NoCluster | Self::Timeout)
    }
}

#[test]
fn only_the_start_of_an_error_counts() {
    for (text, code) in [
        ("CLUSTERDOWN", ErrorCode::ClusterDown),
        ("BUSYKEY Target key name already exists.", ErrorCode::Other),
        ("ERR TIMEOUT must be positive", ErrorCode::Other),
        ("ERR no such key 'NOAUTH'", ErrorCode::Other),
        ("ERR NOAUTH Authentication required.", ErrorCode::NoAuth),
        ("ERR Protocol error: unauthenticated bulk length", ErrorCode::NoAuth),
        ("ERR Protocol error: invalid bulk length", ErrorCode::Protocol),
        ("ERR unknown command 'NOPERM'", ErrorCode::UnknownCommand),
        ("", ErrorCode::Other),
    ] {
        assert_eq!(ErrorCode::of(text), code, "{text}");
    }
}
