//! Prometheus's text format, version 0.0.4.

use std::fmt::{Display, Write};

pub(crate) type Labels<'a> = [(&'a str, &'a str)];

pub(crate) struct Exposition {
    pub(crate) text: String,
    /// The name of the family that is being written.
    name: &'static str,
    /// The label `shard` of all samples.
    shard: Option<String>,
}

impl Exposition {
    pub(crate) fn new(shard: Option<String>) -> Self {
        Self { text: String::new(), name: "", shard }
    }

    /// Begins a counter if the name ends with `_total`, and a gauge otherwise.
    pub(crate) fn family(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.family_of(if name.ends_with("_total") { "counter" } else { "gauge" }, name, help)
    }

    pub(crate) fn family_of(&mut self, kind: &str, name: &'static str, help: &str) -> &mut Self {
        self.text.extend(["# HELP ", name, " ", help, "\n# TYPE ", name, " ", kind, "\n"]);
        self.name = name;
        self
    }

    /// The only sample of the family.
    pub(crate) fn value(&mut self, value: impl Display) {
        self.part("", &[], &value);
    }

    pub(crate) fn sample(&mut self, labels: &Labels<'_>, value: impl Display) {
        self.part("", labels, &value);
    }

    /// A sample whose name has a suffix, such as `_sum`.
    pub(crate) fn part(&mut self, suffix: &str, labels: &Labels<'_>, value: &dyn Display) {
        self.text.extend([self.name, suffix]);
        let shard = self.shard.as_deref().map(|shard| ("shard", shard));
        for (position, (name, value)) in labels.iter().chain(&shard).enumerate() {
            self.text.extend([if position == 0 { "{" } else { "," }, name, "=\""]);
            for character in value.chars() {
                match character {
                    '\\' | '"' => self.text.extend(['\\', character]),
                    '\n' => self.text.push_str("\\n"),
                    _ => self.text.push(character),
                }
            }
            self.text.push('"');
        }
        let end = if labels.is_empty() && shard.is_none() { "" } else { "}" };
        writeln!(self.text, "{end} {value}").expect("invariant: writing to a String cannot fail");
    }
}

#[test]
fn label_values_are_escaped() {
    let mut out = Exposition::new(None);
    out.family("a_total", "Help.").sample(&[("b", "\"\\\n"), ("c", "ü")], 0.5);
    let sample = r#"a_total{b="\"\\\n",c="ü"} 0.5"#;
    assert_eq!(out.text, format!("# HELP a_total Help.\n# TYPE a_total counter\n{sample}\n"));
}
