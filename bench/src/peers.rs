//! Finds, or installs, the versions of Redis and Valkey that the benchmarks compare with.

use clap::Args;

use crate::error::{Error, Result};
use crate::process::{free_ports, run_tool};
use crate::server::{RedisServer, words};

const INSTALL_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/peers");

#[derive(Args)]
pub struct RedisOption {
    /// Path of redis-server [default: version 8.8 from PATH, or else installed into target/peers
    /// with micromamba]
    #[arg(long, value_name = "PATH")]
    redis: Option<String>,
}

#[derive(Args)]
pub struct ValkeyOption {
    /// Path of valkey-server [default: version 9.1 from PATH, or else installed into target/peers
    /// with micromamba]
    #[arg(long, value_name = "PATH")]
    valkey: Option<String>,
}

#[derive(Args)]
pub struct PeerOptions {
    #[command(flatten)]
    redis: RedisOption,
    #[command(flatten)]
    valkey: ValkeyOption,
}

pub struct Peer {
    /// With its version, such as `redis 8.8.0`.
    pub name: String,
    pub program: String,
}

impl Peer {
    pub fn start(&self) -> Result<RedisServer> {
        self.start_at(free_ports(1)?, "")
    }

    /// Starts it with further options. Returns when it answers.
    pub fn start_at(&self, port: u16, options: &str) -> Result<RedisServer> {
        RedisServer::start_program(&self.program, port, &words(options))
    }

    fn find(name: &'static str, series: &'static str, given: Option<&String>) -> Result<Self> {
        let probe = |program: &String| {
            let printed = run_tool(program, &words("--version")).ok()?;
            Some(Self { name: name_in(&printed)?, program: program.clone() })
        };
        let require = |program: &String| {
            probe(program).ok_or_else(|| Error::Unusable { name, program: program.clone() })
        };
        if let Some(program) = given {
            return require(program);
        }
        let prefix = format!("{INSTALL_DIR}/{name}-{series}");
        let places = [format!("{name}-server"), format!("{prefix}/bin/{name}-server")];
        let wanted = format!("{name} {series}.");
        if let Some(peer) = places.iter().filter_map(probe).find(|it| it.name.starts_with(&wanted))
        {
            return Ok(peer);
        }
        eprintln!("installing {name}-server {series} from conda-forge into target/peers");
        let mut arguments = words(&format!(
            "create --yes --quiet --override-channels -c conda-forge {name}-server={series} -p"
        ));
        arguments.push(prefix);
        run_tool("micromamba", &arguments).map_err(|source| Error::Install {
            name,
            series,
            source,
        })?;
        require(&places[1])
    }
}

impl RedisOption {
    pub fn find(&self) -> Result<Peer> {
        Peer::find("redis", "8.8", self.redis.as_ref())
    }
}

impl ValkeyOption {
    pub fn find(&self) -> Result<Peer> {
        Peer::find("valkey", "9.1", self.valkey.as_ref())
    }
}

impl PeerOptions {
    pub fn find(&self) -> Result<[Peer; 2]> {
        Ok([self.redis.find()?, self.valkey.find()?])
    }
}

/// Reads `Redis server v=8.8.0 sha=...`.
fn name_in(printed: &str) -> Option<String> {
    let (name, rest) = printed.split_once(" server v=")?;
    Some(format!("{} {}", name.to_lowercase(), rest.split_whitespace().next()?))
}

#[test]
fn a_peer_is_named_by_what_it_reports() {
    assert_eq!(name_in("Valkey server v=9.1.0 sha=3:0").as_deref(), Some("valkey 9.1.0"));
    assert_eq!(name_in("redis-cli 8.8.0"), None);
}
