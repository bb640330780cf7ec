//! The rows of the JSON commands.

use super::{array, delete, metered, read, scalar, set, set_many};
use crate::engine::command::Cost::Metered;
use crate::engine::command::Effect::ByHandler;
use crate::engine::command::{
    CommandSpec, Context, Docs, EngineHandler, Family, Flags, Forward, Handler, Keys, Split,
    access, container,
};
use crate::engine::types::json::number::Operation::{Add, Multiply, Raise};

/// The second fixture grows into containers, with an index and several runs.
pub(in crate::engine) static FAMILY: Family = Family::new(
    &[COMMANDS],
    &[
        r#"JSON.SET k $ {"n":1,"b":true,"s":"x","a":[1,2.5,"y"],"o":{"n":2}}"#,
        concat!(
            r#"JSON.SET k $ {"n":1,"b":true,"s":"x","a":[1,2],"o":{}} | "#,
            r#"JSON.SET k $.o.member{} "\"value of member {}\"" | "#,
            r#"JSON.ARRAPPEND k $.a {"number":{},"is_last":false}"#,
        ),
    ],
);

const GROW: Flags = Flags::WRITE.union(Flags::DENYOOM);
const TRIPLES: Keys = Keys { first: 1, last: -1, step: 3 };
const ALL_BUT_LAST: Keys = Keys { first: 1, last: -2, step: 1 };
const SECOND: Keys = Keys { first: 2, last: 2, step: 1 };

const VISITED: &str = "O(N) where N is the number of values that the path visits.";
const SIZED: &str = "O(N) where N is the size of the values that are visited, read or written.";

const fn reads(name: &'static str, arity: i16, run: EngineHandler, docs: Docs) -> CommandSpec {
    CommandSpec::engine(name, arity, Flags::READONLY, Keys::FIRST, run, docs)
        .takes("key:key#0 path:string?")
        .costs(Metered)
}

/// A path can select any number of values, so every write may amplify.
const fn writes(
    name: &'static str,
    arity: i16,
    flags: Flags,
    run: EngineHandler,
    docs: Docs,
) -> CommandSpec {
    CommandSpec::engine(name, arity, flags, Keys::FIRST, run, docs)
        .amplifies()
        .costs(Metered)
        .sends(ByHandler)
        .in_effects()
}

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("json", since, complexity, summary)
}

fn help(context: &mut Context<'_>, _: &[&[u8]]) -> super::Result {
    let lines = [
        "MEMORY <key> [<path>]",
        "    Return the memory of the selected values in bytes.",
        "HELP",
        "    Print this help.",
    ];
    container::help(context.reply, "JSON.DEBUG", &lines);
    Ok(())
}

macro_rules! run {
    ($handler:expr) => {
        |context, arguments| metered(context, arguments, $handler)
    };
}

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    writes("json.arrappend", -3, GROW, run!(array::append),
        docs("1.0.0", SIZED, "Appends values to the selected arrays."))
        .takes("key:key#0 path:string value:string*").uses(access::READ_INSERT)
        .notifies(&["json.arrappend"]).samples(&["k $.a 7 [{}]"]),
    reads("json.arrindex", -4, run!(read::array_index),
        docs("1.0.0", SIZED, "Finds the first occurrence of a value in the selected arrays."))
        .takes("key:key#0 path:string value:string range:block?(start:integer stop:integer?)")
        .samples(&["k $.a 2"]),
    writes("json.arrinsert", -5, GROW, run!(array::insert),
        docs("1.0.0", SIZED, "Inserts values into the selected arrays."))
        .takes("key:key#0 path:string index:integer value:string*").uses(access::READ_INSERT)
        .notifies(&["json.arrinsert"]).samples(&["k $.a 1 7 8"]),
    reads("json.arrlen", -2, run!(read::array_len),
        docs("1.0.0", VISITED, "Returns the lengths of the selected arrays."))
        .samples(&["k $..a"]),
    writes("json.arrpop", -2, Flags::WRITE, run!(array::pop),
        docs("1.0.0", SIZED, "Removes and returns an element of the selected arrays."))
        .takes("key:key#0 format:oneof?='FORMAT'(strings:token='STRINGS' expand1:token='EXPAND1' \
            expand:token='EXPAND') element:block?(path:string index:integer?)")
        .uses(access::TAKE).returns_data().notifies(&["json.arrpop"]).samples(&["k $.a 1"]),
    writes("json.arrtrim", 5, Flags::WRITE, run!(array::trim),
        docs("1.0.0", VISITED, "Keeps only a range of each selected array."))
        .takes("key:key#0 path:string start:integer stop:integer").uses(access::TAKE)
        .notifies(&["json.arrtrim"]).samples(&["k $.a 1 -2", "k $.a 0 0"]),
    writes("json.clear", -2, Flags::WRITE, run!(delete::clear),
        docs("2.0.0", VISITED, "Empties the selected arrays and objects, and zeroes numbers."))
        .takes("key:key#0 path:string?").uses(access::READ_UPDATE)
        .notifies(&["json.clear"]).samples(&["k $.*", "k"]),
    CommandSpec::container("json.debug", -2, Flags::READONLY, Handler::Engine(help), DEBUG,
        docs("1.0.0", "Depends on the subcommand.", "Inspects JSON documents."))
        .costs(Metered).forwards(Forward::Local),
    writes("json.del", -2, Flags::WRITE, run!(delete::delete),
        docs("1.0.0", VISITED, "Deletes the selected values."))
        .takes("key:key#0 path:string?").uses(access::TAKE)
        .notifies(&["json.del"]).samples(&["k $..n", "k $.o.member2", "k $.*", "k"]),
    writes("json.forget", -2, Flags::WRITE, run!(delete::delete),
        docs("1.0.0", VISITED, "Deletes the selected values, like JSON.DEL."))
        .takes("key:key#0 path:string?").uses(access::TAKE)
        .notifies(&["json.del"]).samples(&["k $.a[::2]"]),
    reads("json.get", -2, run!(read::get),
        docs("1.0.0", SIZED, "Returns the selected values as JSON text."))
        .takes("key:key#0 indent:string?='INDENT' newline:string?='NEWLINE' space:string?='SPACE' \
            format:oneof?='FORMAT'(string:token='STRING' expand1:token='EXPAND1' \
            expand:token='EXPAND') path:string?*")
        .samples(&["k", "k $..n $.a[?(@.number>2)]"]),
    writes("json.merge", -4, GROW, run!(set::merge),
        docs("2.6.0", SIZED, "Applies a merge patch to the selected values."))
        .takes("key:key#0 path:string value:string").uses(access::READ_UPDATE)
        .notifies(&["json.merge"])
        .samples(&[r#"k $ {"n":null,"o":{"new{}":{"a":null}}}"#, "new $ 1"]),
    reads("json.mget", -3, run!(read::get_many),
        docs("1.0.0", SIZED, "Returns the selected values of several documents."))
        .keys(ALL_BUT_LAST).takes("key:key#0* path:string").samples(&["k new $.n"])
        .forwards(Forward::Split(Split::Values)),
    writes("json.mset", -4, GROW, run!(set_many::set_many),
        docs("2.6.0", SIZED, "Sets values in several documents atomically."))
        .keys(TRIPLES).takes("triple:block*(key:key#0 path:string value:string)")
        .uses(access::READ_UPDATE).notifies(&["json.mset"])
        .samples(&["k $.n 5 new $ [1] k $.m{} 6"]),
    writes("json.numincrby", 4, Flags::WRITE,
        run!(|call| scalar::calculate(call, "json.numincrby", Add)),
        docs("1.0.0", VISITED, "Adds to the selected numbers."))
        .takes("key:key#0 path:string value:double").uses(access::READ_UPDATE)
        .notifies(&["json.numincrby"]).samples(&["k $..n 1.1"]),
    writes("json.nummultby", 4, Flags::WRITE,
        run!(|call| scalar::calculate(call, "json.nummultby", Multiply)),
        docs("1.0.0", VISITED, "Multiplies the selected numbers."))
        .takes("key:key#0 path:string value:double").uses(access::READ_UPDATE)
        .notifies(&["json.nummultby"]).samples(&["k .n -1"]),
    writes("json.numpowby", 4, Flags::WRITE,
        run!(|call| scalar::calculate(call, "json.numpowby", Raise)),
        docs("1.0.0", VISITED, "Raises the selected numbers to a power."))
        .takes("key:key#0 path:string value:double").uses(access::READ_UPDATE)
        .notifies(&["json.numpowby"]).samples(&["k $.a[1] 0.5"]),
    reads("json.objkeys", -2, run!(read::object_keys),
        docs("1.0.0", SIZED, "Returns the member names of the selected objects."))
        .samples(&["k $.o"]),
    reads("json.objlen", -2, run!(read::object_len),
        docs("1.0.0", VISITED, "Returns the member counts of the selected objects."))
        .samples(&["k"]),
    reads("json.resp", -2, run!(read::resp),
        docs("1.0.0", SIZED, "Returns the selected values as nested RESP arrays."))
        .samples(&["k"]),
    writes("json.set", -4, GROW, run!(set::set),
        docs("1.0.0", SIZED, "Replaces the selected values, or adds a member or a document."))
        .takes("key:key#0 path:string value:string condition:oneof?(nx:token='NX' xx:token='XX') \
            precision:oneof?='FPHA'(bf16:token='BF16' fp16:token='FP16' fp32:token='FP32' \
            fp64:token='FP64')")
        .uses(access::READ_UPDATE).notifies(&["json.set"])
        .samples(&["k $.o.new{} [1]", "k $.a 1", "k $ 1", "new $ [0.1] FPHA FP16"]),
    writes("json.strappend", -3, GROW, run!(scalar::append),
        docs("1.0.0", SIZED, "Appends to the selected strings."))
        .takes("key:key#0 path:string? value:string").uses(access::READ_INSERT)
        .notifies(&["json.strappend"]).samples(&[r#"k $.s "\"yz\"""#]),
    reads("json.strlen", -2, run!(read::string_len),
        docs("1.0.0", VISITED, "Returns the lengths of the selected strings."))
        .samples(&["k .s"]),
    writes("json.toggle", 3, Flags::WRITE, run!(scalar::toggle),
        docs("2.0.0", VISITED, "Negates the selected booleans."))
        .takes("key:key#0 path:string").uses(access::READ_UPDATE)
        .notifies(&["json.toggle"]).samples(&["k $.b"]),
    reads("json.type", -2, run!(read::type_name),
        docs("1.0.0", VISITED, "Returns the types of the selected values."))
        .samples(&["k $.*"]),
];

#[rustfmt::skip]
static DEBUG: &[CommandSpec] = &[
    CommandSpec::engine("help", 2, Flags::READONLY, Keys::NONE, help,
        docs("1.0.0", "O(1)", "Lists the subcommands."))
        .samples(&[""]),
    CommandSpec::engine("memory", -3, Flags::READONLY, SECOND, run!(read::memory),
        docs("1.0.0", VISITED, "Returns the memory of the selected values in bytes."))
        .takes("key:key#0 path:string?").samples(&["k", "k $.*"]),
];
