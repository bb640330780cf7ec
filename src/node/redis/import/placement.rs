//! Finds the layout by which `--load` assigns keys to slots, and checks the files against it.
//!
//! Files are chosen by slot. So if a database had another kind when a shard saved it, its keys may
//! be in a file that their new owner never reads. The node that does read them then fails.

use crate::engine::base::settings::{DatabaseRules, DatabaseSetting};
use crate::engine::export::rdb::backup::{SETTING, split};
use crate::engine::export::rdb::file::{Item, SHARD_SLOTS, SPREAD_DATABASES};
use crate::shard::{ByteSet, Layout, SlotSet};

/// Where the layout comes from.
pub(crate) enum Authority {
    /// The shards that are already running.
    Cluster(Layout),
    /// The values of the node's options. The first file supplies the other settings, or all of
    /// them if it is from a shard with `plain-clients`, since the options may predate a CONFIG SET.
    Options(Vec<(DatabaseSetting, String)>),
    /// An unsharded cluster takes all keys, and needs slots only to combine the files.
    FirstFile,
}

pub(crate) struct Placement {
    authority: Authority,
    /// The files have been chosen by slots that they do not record.
    are_listed: bool,
    /// `None` until the fields of the first file have been read.
    layout: Option<Layout>,
    saved: DatabaseRules,
    file: Header,
    /// The databases that have another kind in the file of some shard.
    changed: ByteSet,
}

#[derive(Default)]
struct Header {
    layout: Layout,
    is_partial: bool,
    has_ended: bool,
}

impl Placement {
    pub(crate) fn new(authority: Authority, are_listed: bool) -> Self {
        let (layout, saved, file, changed) = Default::default();
        Self { authority, are_listed, layout, saved, file, changed }
    }

    /// It is final from the first key on.
    pub(crate) fn layout(&self) -> Layout {
        self.layout.unwrap_or_default()
    }

    /// The value of `spread-databases` with which a new cluster of plain shards must start.
    pub(crate) fn spread_databases(&self) -> Option<String> {
        let is_new = matches!(self.authority, Authority::Options(_));
        (is_new && self.layout().is_plain()).then(|| self.layout().spread().to_string())
    }

    /// Takes every item of every file, the newest file first.
    pub(crate) fn note(&mut self, item: &Item) -> Result<(), String> {
        match item {
            Item::Aux { name, value } => self
                .note_field(name, value)
                .ok_or_else(|| format!("its field {} is corrupt", name.escape_ascii()))?,
            Item::Library(_) => {}
            Item::Part(part) => {
                self.end_header();
                u8::try_from(part.database).map_or(Ok(()), |database| self.check(database))?;
            }
            Item::End => {
                self.end_header();
                self.file = Header::default();
            }
        }
        Ok(())
    }

    fn note_field(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        match name {
            SPREAD_DATABASES => self.file.layout = Layout::plain(ByteSet::parse(value)?),
            SHARD_SLOTS => self.file.is_partial = value != SlotSet::all().to_string().as_bytes(),
            SETTING => {
                let [name, text] = split(value)?[..] else { return None };
                if let Some(setting) = DatabaseSetting::find(str::from_utf8(name).ok()?) {
                    // The restorer skips an invalid value too, with a warning.
                    let _ = self.saved.set(setting, str::from_utf8(text).ok()?);
                }
            }
            _ => {}
        }
        Some(())
    }

    fn end_header(&mut self) {
        if std::mem::replace(&mut self.file.has_ended, true) {
            return;
        }
        let layout = *self.layout.get_or_insert_with(|| match &self.authority {
            Authority::Cluster(layout) => *layout,
            Authority::FirstFile => self.file.layout,
            Authority::Options(_) if self.file.is_partial && self.file.layout.is_plain() => {
                self.file.layout
            }
            Authority::Options(options) => {
                for (setting, text) in options {
                    self.saved.set(*setting, text).expect("invariant: options are validated");
                }
                self.saved.layout()
            }
        });
        if self.file.is_partial || self.are_listed {
            let differs = |it: &u8| layout.whole_slot(*it) != self.file.layout.whole_slot(*it);
            self.changed = self.changed | (0..=u8::MAX).filter(differs).collect();
        }
    }

    fn check(&self, database: u8) -> Result<(), String> {
        if matches!(self.authority, Authority::Cluster(layout) if !layout.has(database)) {
            return Err(format!(
                "it has keys in database {database}, but the other shards have only database 0"
            ));
        }
        if self.changed.contains(database) {
            return Err(format!(
                "database {database} has changed between whole and spread, so keys would be lost; \
                 use the plain-clients and spread-databases of the backup, or start without \
                 --load and run 'mayfly restore'"
            ));
        }
        Ok(())
    }
}

#[test]
fn only_keys_of_a_changed_database_in_the_file_of_a_shard_are_refused() {
    use crate::engine::export::rdb::file::Part;
    let field = |name: &[u8], value: &str| Item::Aux { name: name.into(), value: value.into() };
    let file = |&(slots, spread, database): &(&str, &str, u64)| {
        let key = Item::Part(Part { database, ..Part::default() });
        [field(SHARD_SLOTS, slots), field(SPREAD_DATABASES, spread), key, Item::End]
    };
    for (older, fits) in [
        (("9-99", "1", 1), true),
        (("9-99", "", 2), true),
        (("9-99", "", 1), false),
        (("0-16383", "", 1), true),
    ] {
        let mut placement = Placement::new(Authority::FirstFile, false);
        let outcome =
            [("0-8", "1", 1), older].iter().flat_map(file).try_for_each(|it| placement.note(&it));
        assert_eq!(outcome.is_ok(), fits, "{older:?}");
    }
}
