//! What replicas and migration targets receive: normally the command, and otherwise its result.
//!
//! RedisJSON stores an array of numbers in a typed form. It rounds the results of arithmetic on the
//! elements, fails to clear or merge them, and can crash when such an array has been emptied and
//! gets a new element. JSON.SET has none of these problems.

use super::Call;
use crate::engine::command::spec;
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
    /// JSON.SET of the value at this path.
    Value(String),
}

impl Effect {
    /// Sends the innermost value that contains all these, and that a path can safely name.
    pub fn enclosing<'a>(addresses: impl IntoIterator<Item = &'a Address>) -> Self {
        let common = addresses.into_iter().map(Vec::as_slice).reduce(|common, next| {
            &common[..common.iter().zip(next).take_while(|(one, other)| one == other).count()]
        });
        let segments = common.unwrap_or_default().iter().map_while(|step| match step {
            Step::Index(index) => Some(format!("[{index}]")),
            Step::Name(name) => {
                let name = str::from_utf8(name).ok().filter(|it| it.len() <= NAME_BYTES_MAX)?;
                let is_plain = !name.contains(|it| it <= ' ' || it == '"' || it == '\\');
                (is_plain && !name.is_empty()).then(|| format!("[\"{name}\"]"))
            }
        });
        Self::Value(format!("${}", segments.collect::<String>()))
    }
}

/// Whether a replica may have this value in a typed array, or as an empty one.
pub(super) fn may_be_typed(address: &Address, value: NodeRef<'_>) -> bool {
    match value.view() {
        View::Number(_) => matches!(address.last(), Some(Step::Index(_))),
        View::Container(Kind::Array) => value.items().next().is_none(),
        _ => false,
    }
}

impl Call<'_, '_> {
    /// `arguments` follow the key. A command that has changed nothing must not be sent, since it
    /// might fail with the protocol version used there.
    pub(super) fn send(&mut self, key: &[u8], arguments: &[&[u8]], effect: &Effect) {
        let name = spec(self.context.request.command).name;
        self.context.keyspace.send_change(self.context.database, key, |writer, entry| {
            let (Effect::Value(path), ValueRef::Json(document)) = (effect, entry.value) else {
                return writer.write(&name.to_ascii_uppercase(), arguments);
            };
            let meter = Meter::unlimited();
            let found = Path::parse(path, &meter).and_then(|it| it.values(document.root(), &meter));
            let value = found.expect("invariant: a valid path")[0];
            if writer.reserve(text_bytes(value)) {
                writer.write("JSON.SET", &[path.as_bytes(), &printed(|out| out.value(value))]);
            }
        });
    }
}
