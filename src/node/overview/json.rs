//! Writes JSON.

/// One encoded value.
pub(crate) struct Json(String);

impl Json {
    pub(crate) fn array(items: impl IntoIterator<Item = Self>) -> Self {
        let items: Vec<String> = items.into_iter().map(|item| item.0).collect();
        Self(format!("[{}]", items.join(",")))
    }

    pub(crate) fn object<'a>(pairs: impl IntoIterator<Item = (&'a str, Self)>) -> Self {
        let pair = |(name, value): (&str, Self)| format!("{}:{}", Self::from(name).0, value.0);
        Self(format!("{{{}}}", pairs.into_iter().map(pair).collect::<Vec<_>>().join(",")))
    }

    /// Precondition: `number` is displayed as a plain decimal number.
    pub(crate) fn number(number: impl std::fmt::Display) -> Self {
        Self(number.to_string())
    }

    /// A number if the text is a plain decimal one, else a string.
    pub(crate) fn number_or_text(text: &str) -> Self {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
        let is_whole = whole.parse::<u64>().is_ok_and(|number| number.to_string() == whole);
        let is_fraction = !fraction.is_empty() && fraction.bytes().all(|it| it.is_ascii_digit());
        if is_whole && is_fraction { Self(text.to_owned()) } else { text.into() }
    }

    pub(crate) fn line(self) -> String {
        self.0 + "\n"
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        let mut out = String::from('"');
        for character in text.chars() {
            match character {
                '"' | '\\' => out.extend(['\\', character]),
                ..' ' => out += &format!("\\u{:04x}", u32::from(character)),
                _ => out.push(character),
            }
        }
        Self(out + "\"")
    }
}

impl From<u64> for Json {
    fn from(number: u64) -> Self {
        Self(number.to_string())
    }
}

impl From<bool> for Json {
    fn from(value: bool) -> Self {
        Self(value.to_string())
    }
}

impl<T: Into<Json>> From<Option<T>> for Json {
    fn from(value: Option<T>) -> Self {
        value.map_or_else(|| Self("null".to_owned()), Into::into)
    }
}

#[test]
fn only_valid_json_numbers_are_written_unquoted() {
    let texts = ["0", "-1", "0.50", "007", "+1", "1.", "7.2.4", "1e5", "", "\"\\\n"];
    let object = Json::object([("a", Json::array(texts.map(Json::number_or_text)))]);
    assert_eq!(object.0, r#"{"a":[0,-1,0.50,"007","+1","1.","7.2.4","1e5","","\"\\\u000a"]}"#);
}
