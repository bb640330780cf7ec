//! Checks that the top-level modules have no dependency cycles.

use std::collections::{BTreeMap, BTreeSet};

use crate::rules::modules_named;
use crate::source::Source;

/// The dependencies of each top-level module.
#[derive(Default)]
pub struct Modules(BTreeMap<String, BTreeSet<String>>);

impl Modules {
    /// Adds the modules that the file at `path` names. The roots of the crates belong to no module.
    pub fn add(&mut self, path: &str, text: &str) {
        let Some(inside) = path.strip_prefix("src/").filter(|path| path.ends_with(".rs")) else {
            return;
        };
        let module = inside.split('/').next().unwrap_or_default().trim_end_matches(".rs");
        if !["lib", "main"].contains(&module) {
            let named = modules_named(&Source::new(text)).into_iter().map(|(_, named)| named);
            let others = named.filter(|named| named != module);
            self.add_imports(module.to_owned(), others);
        }
    }

    pub fn add_imports(&mut self, module: String, imported: impl IntoIterator<Item = String>) {
        self.0.entry(module).or_default().extend(imported);
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// A dependency cycle: each module needs the next, and the last needs the first.
    pub fn circle(&self) -> Option<Vec<&str>> {
        let mut sound = BTreeSet::new();
        self.0.keys().find_map(|module| self.circle_from(module, &mut Vec::new(), &mut sound))
    }

    fn circle_from<'a>(
        &'a self,
        module: &'a str,
        way: &mut Vec<&'a str>,
        sound: &mut BTreeSet<&'a str>,
    ) -> Option<Vec<&'a str>> {
        if let Some(at) = way.iter().position(|before| *before == module) {
            return Some(way[at..].to_vec());
        }
        if sound.contains(module) {
            return None;
        }
        way.push(module);
        let mut named = self.0.get(module).into_iter().flatten();
        let found = named.find_map(|next| self.circle_from(next, way, sound));
        way.pop();
        sound.insert(module);
        found
    }
}

#[test]
fn a_circle_is_found() {
    let circle = |files: &[(&str, &str)]| {
        let mut modules = Modules::default();
        files.iter().for_each(|(path, text)| modules.add(path, text));
        modules.circle().map(|found| found.join(" "))
    };
    let one_way = [
        ("src/a.rs", "use crate::b::B;"),
        ("src/b/mod.rs", "use crate::{b::own::Own, c};"),
        ("src/c.rs", "//! Made for [`crate::a`].\nconst A: &str = \"crate::a\";"),
        ("src/lib.rs", "use crate::a;"),
        ("tests/c.rs", "use crate::a;"),
    ];
    assert_eq!(circle(&one_way), None);
    let back = |path, text| circle(&[&one_way[..], &[(path, text)]].concat());
    assert_eq!(back("src/c.rs", "use crate::{\n    glob,\n    a::A,\n};").unwrap(), "a b c");
    assert_eq!(back("src/c/deep/inside.rs", "fn f() { crate::b::f() }").unwrap(), "b c");
}
