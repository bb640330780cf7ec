//! The directives for the cluster-wide lists of databases. A node keeps them as normalized text.

use super::directives::{Change, Directive, Section, find};
use super::settings::Settings;
use super::units::Unit;
use super::value::{Kind, Value, ValueError};
use crate::engine::base::settings::{DatabaseRules, DatabaseSetting};

pub(super) fn directive(list: DatabaseSetting) -> Directive {
    let text = Directive::at_run_time(Section::Dataset, list.name(), "", Kind::Text, list.doc());
    Directive { change: Change::ByCluster, ..text }
}

/// Like [`DatabaseSetting::normalize`], with all units that other sizes may have.
pub(super) fn normalize(list: DatabaseSetting, text: &str) -> Result<String, ValueError> {
    let mut bare = String::new();
    for item in DatabaseSetting::items(text) {
        bare += &match item.split_once(':') {
            Some((database, size)) => format!("{database}:{} ", Unit::Bytes.convert(size)?),
            None => format!("{item} "),
        };
    }
    Ok(list.normalize(&bare)?)
}

impl Settings {
    pub(super) fn adopt_database_rules(&mut self, rules: &DatabaseRules) {
        for list in DatabaseSetting::ALL {
            let index = find(list.name()).expect("invariant: the table has it");
            self.values[index] = Value::Text(rules.text(list));
        }
    }

    /// The name and value of each list.
    pub(crate) fn database_lists(&self) -> [(&'static str, String); 2] {
        DatabaseSetting::ALL.map(|list| (list.name(), self.text(list.name()).to_owned()))
    }
}
