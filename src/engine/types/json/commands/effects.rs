//! What replicas and migration targets receive: normally the command, and otherwise its result.
//!
//! RedisJSON stores an array of numbers in a typed form. It rounds the results of arithmetic on the
//! elements, fails to clear or merge them, and can crash when such an array has been emptied and
//! gets a new element. JSON.SET has none of these problems.
//!
//! Receivers read a path as RedisJSON 8.8 does, so one that means something else there is not sent.

use super::Call;
use crate::engine::types::json::dialect::Dialect;
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::NodeRef;
use crate::engine::types::json::packed::{Kind, View};
use crate::engine::types::json::path::{Address, Path, Step};
use crate::engine::types::json::pieces::text_bytes;
use crate::engine::types::json::print::printed;
use crate::engine::types::value::ValueRef;

/// Keeps the path of the deepest value below the limit for paths.
const NAME_BYTES_MAX: usize = 200;

#[derive(Default)]
pub(super) enum Effect {
    #[default]
    Command,
    /// The command, with this path instead of its own.
    CommandAt(String),
    /// JSON.SET of the value at this path.
    Value(String),
}

impl Effect {
    /// Sends the command. Precondition: the path is portable, or `address` is its only match.
    pub(crate) fn command(path: &Path<'_>, address: &Address) -> Self {
        if path.is_portable {
            return Self::Command;
        }
        match address.iter().map(segment).collect::<Option<String>>() {
            Some(segments) => Self::CommandAt(format!("${segments}")),
            None => Self::enclosing([address]),
        }
    }

    /// Sends the innermost value that contains all these, and that a path can safely name.
    pub(crate) fn enclosing<'a>(addresses: impl IntoIterator<Item = &'a Address>) -> Self {
        let common = addresses.into_iter().map(Vec::as_slice).reduce(|common, next| {
            &common[..common.iter().zip(next).take_while(|(one, other)| one == other).count()]
        });
        let segments = common.unwrap_or_default().iter().map_while(segment);
        Self::Value(format!("${}", segments.collect::<String>()))
    }
}

/// `None` for a name that a path cannot safely contain.
fn segment(step: &Step) -> Option<String> {
    match step {
        Step::Index(index) => Some(format!("[{index}]")),
        Step::Name(name) => {
            let name = str::from_utf8(name).ok().filter(|it| it.len() <= NAME_BYTES_MAX)?;
            let is_plain = !name.contains(|it| it < ' ' || it == '"' || it == '\\');
            (is_plain && name.starts_with(|it| it != ' ')).then(|| format!("[\"{name}\"]"))
        }
    }
}

/// Whether a replica may have this value in a typed array, or as an empty one.
pub(super) fn may_be_typed(is_element: bool, value: NodeRef<'_>) -> bool {
    match value.view() {
        View::Number(_) => is_element,
        View::Container(Kind::Array) => value.items().next().is_none(),
        _ => false,
    }
}

impl Call<'_, '_> {
    /// `arguments` follow the key. A command that has changed nothing must not be sent, since it
    /// might fail with the protocol version used there.
    pub(super) fn send(&mut self, name: &str, key: &[u8], arguments: &[&[u8]], effect: &Effect) {
        self.context.keyspace.send_change(self.context.database, key, |writer, entry| {
            if let Effect::CommandAt(path) = effect {
                let arguments = [&[path.as_bytes()], &arguments[1..]].concat();
                return writer.write(&name.to_ascii_uppercase(), &arguments);
            }
            let (Effect::Value(path), ValueRef::Json(document)) = (effect, entry.value) else {
                return writer.write(&name.to_ascii_uppercase(), arguments);
            };
            let meter = Meter::unlimited();
            let parsed = Path::parse(path, Dialect::Standard, &meter);
            let found = parsed.and_then(|it| it.values(document.root(), &meter));
            let value = found.expect("invariant: a valid path")[0];
            if writer.reserve(text_bytes(value)) {
                writer.write("JSON.SET", &[path.as_bytes(), &printed(|out| out.value(value))]);
            }
        });
    }
}
