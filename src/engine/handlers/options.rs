//! Options that several commands share.

use super::Context;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::keyspace::{Deadline, database_among};
use crate::engine::types::value::Value;
use crate::level::Feature;
use crate::numbers::Millis;

/// Parses a number that can be negated. `i64::MIN` cannot, and gets its own error.
pub(crate) fn negatable(argument: &[u8]) -> Result<i64, CommandError> {
    match integer(argument)? {
        i64::MIN => Err(CommandError::text(
            "ERR value is out of range, value must between -9223372036854775807 and \
             9223372036854775807",
        )),
        number => Ok(number),
    }
}

const OUT_OF_RANGE: CommandError =
    CommandError::text("ERR value is out of range, value must between -2147483648 and 2147483647");

/// Parses a database number.
pub(crate) fn database(argument: &[u8], count: usize) -> Result<u8, CommandError> {
    check_database(i32::try_from(integer(argument)?).map_err(|_| OUT_OF_RANGE)?, count)
}

/// Checks that `number` is a valid index for `count` databases.
pub(crate) fn check_database(number: i32, count: usize) -> Result<u8, CommandError> {
    database_among(number, count).ok_or(CommandError::DatabaseOutOfRange)
}

/// The unit of a time argument, and whether it is relative or absolute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeForm {
    SecondsFromNow,
    MillisFromNow,
    UnixSeconds,
    UnixMillis,
}

impl TimeForm {
    /// Maps an expiry option of SET or GETEX to its form.
    pub(crate) fn of_option(option: &[u8]) -> Option<Self> {
        match option {
            [b'E' | b'e', b'X' | b'x'] => Some(Self::SecondsFromNow),
            [b'P' | b'p', b'X' | b'x'] => Some(Self::MillisFromNow),
            _ if is_word(option, "EXAT") => Some(Self::UnixSeconds),
            _ if is_word(option, "PXAT") => Some(Self::UnixMillis),
            _ => None,
        }
    }

    /// Converts to Unix time in milliseconds. The result may be in the past, or even negative.
    pub(crate) fn absolute(
        self,
        argument: &[u8],
        now_ms: Millis,
        command: &'static str,
    ) -> Result<i64, CommandError> {
        let time = integer(argument)?;
        let invalid = CommandError::InvalidExpire(command);
        let (scale, base) = match self {
            Self::SecondsFromNow => (1000, now_ms as i64),
            Self::MillisFromNow => (1, now_ms as i64),
            Self::UnixSeconds => (1000, 0),
            Self::UnixMillis => (1, 0),
        };
        time.checked_mul(scale).and_then(|time| time.checked_add(base)).ok_or(invalid)
    }

    /// Like [`TimeForm::absolute`], but rejects a time that is not positive.
    pub(crate) fn deadline(
        self,
        argument: &[u8],
        now_ms: Millis,
        command: &'static str,
    ) -> Result<Millis, CommandError> {
        if integer(argument)? <= 0 {
            return Err(CommandError::InvalidExpire(command));
        }
        Ok(self.absolute(argument, now_ms, command)? as Millis)
    }
}

impl Context<'_> {
    /// Whether a deadline that is given in this form keeps its time when the cluster clock steps. A
    /// migration sends TTLs as Unix times too, and marks the others afterwards.
    #[inline]
    pub(in crate::engine) fn is_absolute(&self, form: TimeForm) -> bool {
        matches!(form, TimeForm::UnixSeconds | TimeForm::UnixMillis)
            && self.level.has(Feature::ClockSteps)
            && !self.request.is_migrated
    }

    /// Marks the deadlines of the fields or members of a value that was decoded from RDB.
    pub(in crate::engine) fn mark_decoded(&self, value: &mut Value) {
        if let Some(fields) = value.expiring_fields_mut()
            && self.is_absolute(TimeForm::UnixMillis)
        {
            fields.mark_all_absolute();
        }
    }

    /// The deadline at `at_ms`, which was given in this form.
    #[inline]
    pub(in crate::engine) fn deadline(&self, form: TimeForm, at_ms: Millis) -> Deadline {
        if self.is_absolute(form) { Deadline::Absolute(at_ms) } else { Deadline::At(at_ms) }
    }
}
