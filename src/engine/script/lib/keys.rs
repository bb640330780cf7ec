//! Lists a table's keys in an order that is independent of addresses, without holding an mlua
//! handle per key.

use mlua::{IntoLua, Lua, Table, Value};

use crate::sys;

/// A key that all nodes order the same way: numbers first, then booleans, then strings.
#[derive(Clone, Debug, PartialEq)]
pub enum Key {
    Number(f64),
    Boolean(bool),
    String(Box<[u8]>),
}

impl Key {
    fn rank(&self) -> (u8, f64, &[u8]) {
        match self {
            Self::Number(number) => (0, *number, &[]),
            Self::Boolean(is_true) => (1, f64::from(u8::from(*is_true)), &[]),
            Self::String(text) => (2, 0.0, text),
        }
    }

    fn compare(&self, other: &Self) -> std::cmp::Ordering {
        let (left, right) = (self.rank(), other.rank());
        // Keys are never NaN.
        left.0.cmp(&right.0).then(left.1.total_cmp(&right.1)).then(left.2.cmp(right.2))
    }
}

impl IntoLua for &Key {
    fn into_lua(self, lua: &Lua) -> mlua::Result<Value> {
        match self {
            Key::Number(number) => Ok(Value::Number(*number)),
            Key::Boolean(is_true) => Ok(Value::Boolean(*is_true)),
            Key::String(text) => lua.create_string(text).map(Value::String),
        }
    }
}

/// The keys of a table.
pub struct Keys {
    pub ordered: Vec<Key>,
    /// The approximate size of `ordered`.
    pub bytes: usize,
    /// How many other keys there are: tables, functions, threads and userdata.
    pub others: usize,
    /// The alphabetically first type name among those keys.
    pub other_type: Option<&'static str>,
}

/// All keys of `table`.
pub fn keys(table: &Table) -> mlua::Result<Keys> {
    let mut keys = Keys { ordered: Vec::new(), bytes: 0, others: 0, other_type: None };
    table.for_each(|key: Value, _: Value| {
        let bytes = 16 + key.as_string().map_or(0, |text| text.as_bytes().len());
        keys.bytes += bytes;
        sys::lua::spend(20 + bytes / 4)?;
        match key {
            Value::Integer(number) => keys.ordered.push(Key::Number(number as f64)),
            Value::Number(number) => keys.ordered.push(Key::Number(number)),
            Value::Boolean(is_true) => keys.ordered.push(Key::Boolean(is_true)),
            Value::String(text) => keys.ordered.push(Key::String((*text.as_bytes()).into())),
            _ => {
                let name = super::convert::type_name(&key);
                // Which one comes first in the table depends on addresses, so take the minimum.
                keys.other_type = Some(keys.other_type.map_or(name, |other| other.min(name)));
                keys.others += 1;
            }
        }
        Ok(())
    })?;
    keys.ordered.sort_unstable_by(Key::compare);
    Ok(keys)
}
