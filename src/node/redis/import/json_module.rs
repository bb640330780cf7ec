//! Finds out which JSON module the source has, because its commands are replayed by its rules.

use super::link::Link;
use super::propose::{Commands, Proposer, id_of};
use super::session::SessionError;
use crate::client::Reply;
use crate::engine::types::json::dialect::Dialect;

/// The prereleases of RedisJSON 8.12, which has `json-auto-create-deep-paths`, start here.
const DEEP_PATHS_VERSION: u32 = 81100;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct JsonModule {
    name: Vec<u8>,
    version: u32,
    may_create_paths: bool,
}

impl JsonModule {
    /// `None` for any other module.
    pub(crate) fn new(name: &[u8], version: u32) -> Option<Self> {
        let dialect = Dialect::of_module(name, version)?;
        let may_create_paths = matches!(dialect, Dialect::RedisJson(DEEP_PATHS_VERSION..));
        Some(Self { name: name.to_vec(), version, may_create_paths })
    }

    /// The setting counts as on unless the source says otherwise. It is fixed at startup.
    pub(crate) fn ask_setting(
        &mut self,
        proposer: &Proposer,
        link: &mut Link,
    ) -> Result<(), SessionError> {
        if self.may_create_paths {
            link.send(&[b"CONFIG", b"GET", b"*json-auto-create-deep-paths"])?;
            if let Reply::Array(pair) = link.reply(&mut || proposer.check().map(drop))? {
                self.may_create_paths = !matches!(&pair[..], [_, Reply::Bulk(it)] if it == b"no");
            }
        }
        Ok(())
    }

    pub(crate) fn in_info(info: &str) -> Option<Self> {
        if info.lines().any(|line| line == "server_name:mayfly") {
            return Self::new(b"mayfly", 0);
        }
        info.lines().find_map(|line| {
            let (name, rest) = line.strip_prefix("module:name=")?.split_once(",ver=")?;
            Self::new(name.as_bytes(), rest.split(',').next()?.parse().ok()?)
        })
    }

    pub(crate) fn in_hello(hello: &Reply) -> Option<Self> {
        let Reply::Array(modules) = field(hello, b"modules")? else { return None };
        modules.iter().find_map(|it| match (field(it, b"name")?, field(it, b"ver")?) {
            (Reply::Bulk(name), &Reply::Integer(ver)) => Self::new(name, ver.try_into().ok()?),
            _ => None,
        })
    }

    /// Adds the commands that apply its rules to the rest of a unit.
    pub(crate) fn announce(&self, commands: &mut Commands) {
        let version = self.version.to_string();
        commands.push(id_of("raft.import"), 0, &[b"JSON", &self.name, version.as_bytes()]);
        if self.may_create_paths {
            commands.push(id_of("raft.import"), 0, &[b"DEEPPATHS"]);
        }
    }
}

/// A value of a map, as RESP2 encodes that.
pub(super) fn field<'a>(map: &'a Reply, name: &[u8]) -> Option<&'a Reply> {
    let Reply::Array(items) = map else { return None };
    items.chunks(2).find(|pair| matches!(&pair[0], Reply::Bulk(it) if it == name))?.get(1)
}

#[test]
fn the_module_is_found_among_others() {
    let stack =
        Some(JsonModule { name: b"ReJSON".to_vec(), version: 20808, may_create_paths: false });
    let info = "module:name=bf,ver=20805,api=1\r\nmodule:name=ReJSON,ver=20808,api=1\r\n";
    assert_eq!(JsonModule::in_info(info), stack);
    assert_eq!(JsonModule::in_info("module:name=bf,ver=20805\r\n"), None);
    let own = JsonModule::in_info(&format!("server_name:mayfly\r\n{info}"));
    assert_eq!(own.unwrap().name, b"mayfly");
    let hello = "*4|$5|proto|:2|$7|modules|*2|*4|$4|name|$2|bf|$3|ver|:1|\
                 *6|$4|name|$6|ReJSON|$3|ver|:20808|$4|args|*1|$1|x|";
    let (hello, _) = Reply::parse(hello.replace('|', "\r\n").as_bytes()).unwrap().unwrap();
    assert_eq!(JsonModule::in_hello(&hello), stack);
}
