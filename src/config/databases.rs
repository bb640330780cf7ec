//! The directives for the cluster-wide settings for databases.

use super::directives::{Change, Directive, Section, find};
use super::settings::Settings;
use super::units::Unit;
use super::value::{Kind, Value, ValueError};
use crate::engine::base::settings::{DatabaseRules, DatabaseSetting};

pub(super) fn directive(list: DatabaseSetting) -> Directive {
    let (name, kind) = (list.name(), if list.is_switch() { Kind::YesNo } else { Kind::Text });
    let local =
        Directive::at_run_time(Section::Dataset, name, list.default_text(), kind, list.doc());
    Directive { change: Change::ByCluster, ..local }
}

/// The setting with this name, if it is a list. A node keeps those as normalized text.
pub(super) fn find_list(name: &str) -> Option<DatabaseSetting> {
    DatabaseSetting::find(name).filter(|it| !it.is_switch())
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
            self.values[index] = match rules.text(list) {
                text if list.is_switch() => Value::Boolean(text == "yes"),
                text => Value::Text(text),
            };
        }
    }

    pub(crate) fn database_rules(&self) -> DatabaseRules {
        let mut rules = DatabaseRules::default();
        for setting in DatabaseSetting::ALL {
            let text = self.get(setting.name()).expect("invariant: the table has it");
            rules.set(setting, &text).expect("invariant: the value has been validated");
        }
        rules
    }
}
