//! A self-contained HTML report with plots, tables and the environment.
//!
//! The page embeds the [`super::json`] results, and an inline script draws them.

use super::{Run, json};

const PAGE: &str = include_str!("page.html");

/// The head of the page.
pub struct Head<'a> {
    pub title: &'a str,
    pub lead: &'a str,
}

pub fn page(run: &Run<'_>, head: &Head<'_>) -> String {
    page_of(&json::value(run), head)
}

pub(crate) fn page_of(results: &serde_json::Value, head: &Head<'_>) -> String {
    // Inside a script element, "</" can close it and "<!--" changes how it is parsed. In JSON, "<"
    // occurs only in strings, where it can safely be escaped.
    let results = results.to_string().replace('<', "\\u003c");
    let mut page = String::with_capacity(PAGE.len() + results.len());
    // Substitute all placeholders in one pass, so that inserted text is never scanned for more.
    let mut rest = PAGE;
    while let Some(at) = rest.find("__") {
        page.push_str(&rest[..at]);
        rest = &rest[at..];
        let places = [
            ("__TITLE__", escape(head.title)),
            ("__LEAD__", escape(head.lead)),
            ("__RESULTS__", results.clone()),
        ];
        match places.iter().find(|(name, _)| rest.starts_with(name)) {
            Some((name, text)) => {
                page.push_str(text);
                rest = &rest[name.len()..];
            }
            None => {
                page.push_str("__");
                rest = &rest[2..];
            }
        }
    }
    page.push_str(rest);
    page
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::environment::Environment;

    #[test]
    fn no_result_can_break_out_of_its_place() {
        let mut environment = Environment::look(Vec::new(), mayfly::net::ring::Io::Auto);
        let text = "<!--<script></script><script>alert(1)</script> __TITLE__ __RESULTS__";
        environment.facts.push(("command", text.to_owned()));
        let run = Run { environment: &environment, outcomes: &[] };
        let page = page(&run, &Head { title: "a < b & c", lead: text });
        assert_eq!(page.matches("</script>").count(), 2, "that of the results, that of the page");
        assert!(!page.contains("<!--<script>"));
        assert!(page.contains("<h1>a &lt; b &amp; c</h1>"));
        let start = page.find("id=\"results\">").unwrap() + "id=\"results\">".len();
        let end = start + page[start..].find("</script>").unwrap();
        let results: serde_json::Value = serde_json::from_str(&page[start..end]).unwrap();
        assert_eq!(results, json::value(&run));
    }
}
