//! COMMAND DOCS: the summary and arguments of each command. The texts are Mayfly's own, and Redis's
//! `history` field is omitted.

use super::Arguments;
use crate::engine::base::reply::Reply;
use crate::engine::command::describe::{Found, named};
use crate::engine::command::{Argument, arguments_of};
use crate::engine::types::modules::Module;
use crate::level::Level;

/// COMMAND DOCS. Unknown names are skipped.
pub(crate) fn docs(arguments: Arguments<'_, '_>, reply: &mut Reply) {
    let found = named(arguments, Level::HIGHEST);
    reply.map(found.len());
    for found in &found {
        docs_of(found, reply);
    }
}

fn docs_of(found: &Found, reply: &mut Reply) {
    let spec = found.spec;
    let name = found.full_name();
    reply.bulk(name.as_bytes());
    let write = |(name, text): (&str, &str), reply: &mut Reply| {
        reply.bulk(name.as_bytes());
        reply.bulk(text.as_bytes());
    };
    let fields = [
        ("summary", spec.docs.summary),
        ("since", spec.docs.since),
        ("group", spec.docs.group),
        ("complexity", spec.docs.complexity),
        ("module", Module::of_command(&name).map_or("", Module::name)),
    ];
    let known = || fields.into_iter().filter(|(_, text)| !text.is_empty());
    let flag = match spec.superseded {
        Some(_) => Some("deprecated"),
        None => spec.is_of_system.then_some("syscmd"),
    };
    let arguments = arguments_of(&name);
    let more = [flag.is_some(), !arguments.is_empty(), !spec.shown_subcommands().is_empty()];
    let count = known().count() + more.iter().filter(|is_present| **is_present).count();
    reply.map(count + 2 * usize::from(spec.superseded.is_some()));
    known().for_each(|field| write(field, reply));
    if let Some(flag) = flag {
        reply.bulk(b"doc_flags");
        reply.set(1);
        reply.simple(flag);
    }
    if let Some(superseded) = spec.superseded {
        write(("deprecated_since", superseded.since), reply);
        write(("replaced_by", superseded.replaced_by), reply);
    }
    if !arguments.is_empty() {
        write_arguments(arguments, reply);
    }
    if !spec.shown_subcommands().is_empty() {
        reply.bulk(b"subcommands");
        reply.map(spec.shown_subcommands().len());
        for subcommand in spec.shown_subcommands() {
            docs_of(&Found { spec: subcommand, container: Some(spec) }, reply);
        }
    }
}

fn write_arguments(arguments: &[Argument], reply: &mut Reply) {
    reply.bulk(b"arguments");
    reply.array(arguments.len());
    for argument in arguments {
        write_argument(argument, reply);
    }
}

fn write_argument(argument: &Argument, reply: &mut Reply) {
    // An argument with nested arguments has no display text of its own.
    let display_text = argument.parts.is_empty().then_some(argument.name);
    let texts = [
        ("name", Some(argument.name)),
        ("type", Some(argument.kind)),
        ("display_text", display_text),
        ("token", argument.token),
        ("since", argument.since),
        ("deprecated_since", argument.deprecated_since),
    ];
    let flags = [
        (argument.is_optional, "optional"),
        (argument.is_multiple, "multiple"),
        (argument.repeats_token, "multiple_token"),
    ];
    let flags: Vec<&str> = flags.iter().filter(|(is_set, _)| *is_set).map(|(_, it)| *it).collect();
    let deferred = reply.defer();
    let mut fields = 0;
    for (name, text) in texts {
        if let Some(text) = text {
            reply.bulk(name.as_bytes());
            reply.bulk(text.as_bytes());
            fields += 1;
        }
        if let ("display_text", Some(key_spec)) = (name, argument.key_spec) {
            reply.bulk(b"key_spec_index");
            reply.integer(key_spec);
            fields += 1;
        }
    }
    if !flags.is_empty() {
        reply.bulk(b"flags");
        reply.set(flags.len());
        flags.iter().for_each(|flag| reply.simple(flag));
        fields += 1;
    }
    if !argument.parts.is_empty() {
        write_arguments(&argument.parts, reply);
        fields += 1;
    }
    reply.fill_map(deferred, fields);
}
