//! `/info`: the INFO sections as JSON.

use crate::node::overview::Json;
use crate::node::report::info::{Fields, Sections, Value};

/// One object for each section. Records become nested objects.
pub(crate) fn sections(sections: &Sections) -> Json {
    let names: Vec<String> = sections.0.iter().map(|(title, _)| title.to_lowercase()).collect();
    let objects = sections.0.iter().map(|(_, fields)| object(fields));
    Json::object(names.iter().map(String::as_str).zip(objects))
}

fn object(fields: &Fields) -> Json {
    Json::object(fields.iter().map(|(name, value)| (key(name, value), json(value))))
}

/// INFO repeats the field `module`, but the keys of an object must differ.
fn key<'a>(name: &'a str, value: &'a Value) -> &'a str {
    match (name, value.part("name")) {
        ("module", Some(Value::Text(module))) => module,
        _ => name,
    }
}

fn json(value: &Value) -> Json {
    match value {
        Value::Integer(_) | Value::Float { .. } => Json::number(value),
        Value::Record(parts) if !parts.is_empty() => object(parts),
        // Flags and empty records keep their INFO text, as strings.
        _ => value.to_string().replace(char::is_control, " ").as_str().into(),
    }
}

#[test]
fn numbers_and_records_keep_their_type_and_the_rest_are_strings() {
    let values = [
        ("a", Value::Integer(-1)),
        ("b", Value::Float { value: 0.5, decimals: 2 }),
        ("c", Value::Flag(true)),
        ("d", Value::Text("7\n".to_owned())),
        ("e", Value::Record(vec![("keys".into(), Value::Integer(2))])),
        ("f", Value::Record(Vec::new())),
    ];
    let info = Sections(vec![("CPU", values.map(|(name, it)| (name.into(), it)).into())]);
    let expected = r#"{"cpu":{"a":-1,"b":0.50,"c":"yes","d":"7 ","e":{"keys":2},"f":""}}"#;
    assert_eq!(sections(&info).line().trim_end(), expected);
}
