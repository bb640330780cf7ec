//! Parses the arguments of the commands for field and member expiry.
//!
//! Options may come before or after the list of fields.

use super::{Condition, Family, Result, SetCondition, TtlEffect};
use crate::engine::base::bytes::is_word;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::handlers::Context;
use crate::engine::handlers::options::TimeForm;
use crate::engine::types::hash::rdb::TOO_DISTANT;
use crate::engine::types::hash::{FIELD_DEADLINE_LIMIT_MS, FIELD_DEADLINE_MAX_MS, Hash};
use crate::numbers::Millis;

type Words<'a, 'b> = &'a [&'b [u8]];

pub(crate) const TOO_FEW: CommandError = CommandError::text("ERR wrong number of arguments");
pub(crate) const SEVERAL_CONDITIONS: CommandError =
    CommandError::text("ERR Multiple condition flags specified");
const INVALID_COUNT: CommandError = CommandError::text("ERR invalid number of fields");

/// Parses `FIELDS <count> field ...`, or the same for members, with nothing before or after it.
pub(super) fn names<'a, 'b, K: Family>(
    args: Words<'a, 'b>,
    command: &'static str,
    bad_count: CommandError,
) -> Result<Words<'a, 'b>> {
    let [arg, rest @ ..] = args else { return Err(CommandError::Arity(command.into())) };
    if !is_word(arg, K::KEYWORD) {
        return Err(K::NO_KEYWORD);
    }
    let [count, fields @ ..] = rest else { return Err(CommandError::Arity(command.into())) };
    let count = parse_integer(count).filter(|count| *count > 0).ok_or(bad_count)?;
    if usize::try_from(count) != Ok(fields.len()) {
        return Err(K::COUNT_MISMATCH);
    }
    Ok(fields)
}

/// The form of a command's `FIELDS <count> field ...`, and its errors.
pub(crate) struct List {
    /// The number of arguments per counted item.
    pub(crate) width: usize,
    pub(crate) bad_count: CommandError,
    /// The error if fewer than this many arguments follow the keyword.
    pub(crate) truncated: (usize, CommandError),
}

impl List {
    /// Finds the list among options. `option` parses the option at the start of its arguments, and
    /// returns the rest, or `None` if it does not know the option.
    pub(in crate::engine) fn among<'a, 'b, K: Family>(
        self,
        mut args: Words<'a, 'b>,
        mut option: impl FnMut(Words<'a, 'b>) -> Result<Option<Words<'a, 'b>>>,
    ) -> Result<Words<'a, 'b>> {
        let error = |text: String| CommandError::Text(text.into());
        let mut list = None;
        while let [arg, rest @ ..] = args {
            if !is_word(arg, K::KEYWORD) {
                args = option(args)?.ok_or_else(|| unknown_argument(arg))?;
                continue;
            }
            if list.is_some() {
                return Err(error(format!("ERR {} keyword specified multiple times", K::KEYWORD)));
            }
            let split = rest.split_first().filter(|_| rest.len() >= self.truncated.0);
            let Some((count, rest)) = split else { return Err(self.truncated.1) };
            let Some(count) = positive_count(count) else { return Err(self.bad_count) };
            let (listed, rest) = rest.split_at_checked(count * self.width).ok_or(TOO_FEW)?;
            (list, args) = (Some(listed), rest);
        }
        list.ok_or_else(|| error(format!("ERR missing {} argument", K::KEYWORD)))
    }
}

fn positive_count(arg: &[u8]) -> Option<usize> {
    let count = parse_integer(arg).filter(|count| (1..=i32::MAX.into()).contains(count))?;
    usize::try_from(count).ok()
}

fn unknown_argument(arg: &[u8]) -> CommandError {
    CommandError::Text(format!("ERR unknown argument: {}", String::from_utf8_lossy(arg)).into())
}

/// Parses a field's deadline, which must be between 0 and [`FIELD_DEADLINE_MAX_MS`].
pub(crate) fn deadline(
    form: TimeForm,
    argument: &[u8],
    context: &Context<'_>,
    command: &'static str,
) -> Result<StoredDeadline> {
    if integer(argument)? < 0 {
        return Err(CommandError::text("ERR invalid expire time, must be >= 0"));
    }
    let at_ms = form.absolute(argument, context.now_ms, command)?;
    let at_ms = match Millis::try_from(at_ms) {
        Ok(at_ms @ ..=FIELD_DEADLINE_MAX_MS) => Ok(at_ms),
        // Valkey has no such limit.
        Ok(at_ms) if context.request.is_imported => {
            if at_ms < FIELD_DEADLINE_LIMIT_MS {
                Ok(at_ms)
            } else {
                Err(TOO_DISTANT)
            }
        }
        _ => Err(CommandError::InvalidExpire(command)),
    }?;
    Ok(StoredDeadline::new(at_ms, context.is_absolute(form)))
}

impl TtlEffect {
    /// Parses the TTL option at the start of `args`, if there is one, into `effect`. Returns the
    /// remaining arguments. `bare` is the command's option without a time: KEEPTTL or PERSIST.
    pub(crate) fn parse<'a, 'b>(
        effect: &mut Option<Self>,
        args: Words<'a, 'b>,
        bare: (&str, Self),
        context: &Context<'_>,
        command: &'static str,
    ) -> Result<Option<Words<'a, 'b>>> {
        let [arg, rest @ ..] = args else { return Ok(None) };
        let (form, name) = (TimeForm::of_option(arg), bare.0);
        if form.is_none() && !is_word(arg, name) {
            return Ok(None);
        }
        if effect.replace(bare.1).is_some() {
            let text =
                format!("ERR Only one of EX, PX, EXAT, PXAT or {name} arguments can be specified");
            return Err(CommandError::Text(text.into()));
        }
        let Some(form) = form else { return Ok(Some(rest)) };
        let [time, rest @ ..] = rest else {
            return Err(CommandError::text("ERR missing expire time"));
        };
        *effect = Some(Self::At(deadline(form, time, context, command)?));
        Ok(Some(rest))
    }
}

pub(in crate::engine) const KEEPTTL: (&str, TtlEffect) = ("KEEPTTL", TtlEffect::Keep);
const PERSIST: (&str, TtlEffect) = ("PERSIST", TtlEffect::Clear);

/// Parses what follows the time in HEXPIRE and its variants.
pub(super) fn expire<'a, 'b>(args: Words<'a, 'b>) -> Result<(Condition, Words<'a, 'b>)> {
    let bad_count = CommandError::text("ERR Parameter `numFields` should be greater than 0");
    let (mut condition, mut has_several) = (None, false);
    let mut option = |args: Words<'a, 'b>| {
        let new = Condition::parse(args[0])?;
        has_several |= condition.replace(new).is_some_and(|old| old != new);
        Some(&args[1..])
    };
    let text = "ERR FIELDS requires at least numfields and one field argument";
    let list = List { width: 1, bad_count, truncated: (2, CommandError::text(text)) };
    let fields = list.among::<Hash>(args, |args| Ok(option(args)))?;
    if has_several {
        return Err(SEVERAL_CONDITIONS);
    }
    Ok((condition.unwrap_or(Condition::Always), fields))
}

/// Parses what follows the key in HGETEX.
pub(super) fn hgetex<'a, 'b>(
    args: Words<'a, 'b>,
    context: &Context<'_>,
) -> Result<(TtlEffect, Words<'a, 'b>)> {
    let mut effect = None;
    let option = |args| TtlEffect::parse(&mut effect, args, PERSIST, context, "hgetex");
    let truncated = (1, CommandError::Arity("hgetex".into()));
    let fields =
        List { width: 1, bad_count: INVALID_COUNT, truncated }.among::<Hash>(args, option)?;
    Ok((effect.unwrap_or(TtlEffect::Keep), fields))
}

/// The options of HSETEX.
pub(super) struct SetOptions {
    pub(crate) effect: Option<TtlEffect>,
    /// Valkey's NX and XX.
    pub(crate) of_key: SetCondition,
    pub(crate) of_fields: SetCondition,
}

impl SetOptions {
    /// Parses the option at the start of `args`, which is not empty.
    fn take<'a, 'b>(
        &mut self,
        args: Words<'a, 'b>,
        context: &Context<'_>,
    ) -> Result<Option<Words<'a, 'b>>> {
        let condition = |none: &str, all: &str| match args[0] {
            word if is_word(word, none) => Some(SetCondition::IfNone),
            word if is_word(word, all) => Some(SetCondition::IfAll),
            _ => None,
        };
        if let Some(new) = condition("FNX", "FXX") {
            if self.of_fields != SetCondition::Always {
                let text = "ERR Only one of FXX or FNX arguments can be specified";
                return Err(CommandError::text(text));
            }
            self.of_fields = new;
        } else if let Some(new) = condition("NX", "XX") {
            if ![SetCondition::Always, new].contains(&self.of_key) {
                return Err(CommandError::Syntax);
            }
            self.of_key = new;
        } else {
            return TtlEffect::parse(&mut self.effect, args, KEEPTTL, context, "hsetex");
        }
        Ok(Some(&args[1..]))
    }
}

/// Parses what follows the key in HSETEX. Also returns the alternating fields and values.
pub(super) fn hsetex<'a, 'b>(
    args: Words<'a, 'b>,
    context: &Context<'_>,
) -> Result<(SetOptions, Words<'a, 'b>)> {
    let arity = CommandError::Arity("hsetex".into());
    let always = SetCondition::Always;
    let mut options = SetOptions { effect: None, of_key: always, of_fields: always };
    let list = List { width: 2, bad_count: INVALID_COUNT, truncated: (1, arity) };
    let pairs = list.among::<Hash>(args, |args| options.take(args, context))?;
    Ok((options, pairs))
}
