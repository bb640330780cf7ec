//! Request templates: encoded once, with the variable parts patched in at send time.
//!
//! Each twelve-character placeholder becomes twelve digits, so the request's length never changes.
//! `__rand_int__` becomes a key from the distribution, as in redis-benchmark; `__next_int__` the
//! next new key; `__uniq_int__` a number unique to the operation; and `__sent_time_` the send time
//! ([`micros_now`]). The module `varying` has the parts that cost more.

mod varying;

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::time::Instant;

use mayfly::client::encode;
use memchr::memmem;

use self::varying::Varying;
use crate::protocol::routing::{RoutingError, request};
use crate::workload::content::Content;
use crate::workload::keys::Picker;

const RANDOM: &[u8] = b"__rand_int__";

/// The placeholders of [`Template::group_keys`].
const GROUP: &[u8] = b"__key_group_";
const MEMBER: &[u8] = b"__key_member";

/// Keys with the same hash tag.
const GROUP_KEYS: u64 = 100;

/// The number that replaces a placeholder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Picked,
    Inserted,
    Unique,
    Time,
    /// The group of the picked key.
    Group,
    /// The picked key, then the keys after it in its group.
    Member,
}

const PLACEHOLDERS: [(&[u8], Source); 6] = [
    (RANDOM, Source::Picked),
    (GROUP, Source::Group),
    (MEMBER, Source::Member),
    (b"__next_int__", Source::Inserted),
    (b"__uniq_int__", Source::Unique),
    (b"__sent_time_", Source::Time),
];

/// Digits per number, equal to the length of a placeholder.
pub const DIGITS: usize = PLACEHOLDERS[0].0.len();

#[derive(Clone, Debug)]
pub struct Template {
    /// One request.
    request: Vec<u8>,
    /// Positions of the placeholders.
    slots: Vec<(usize, Source)>,
    /// Whether all `__rand_int__` of a request name the same key.
    has_one_key: bool,
    /// The request repeated back to back, so that one memcpy appends a whole batch.
    repeated: Vec<u8>,
    varying: Option<Box<Varying>>,
}

/// The numbers that an operation has substituted for its placeholders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Numbers {
    picked: Option<u64>,
    inserted: Option<u64>,
    unique: Option<u64>,
    members: u32,
    /// The seed of its plain numbers, or 0 before the first.
    seed: u32,
}

impl Numbers {
    #[inline]
    fn get(&mut self, source: Source, picker: &mut Picker) -> u64 {
        match source {
            Source::Picked => *self.picked.get_or_insert_with(|| picker.pick()),
            Source::Inserted => *self.inserted.get_or_insert_with(|| picker.insert()),
            Source::Unique => *self.unique.get_or_insert_with(|| picker.unique()),
            Source::Time => micros_now(),
            Source::Group | Source::Member => self.get_grouped(source, picker),
        }
    }

    #[cold]
    fn get_grouped(&mut self, source: Source, picker: &mut Picker) -> u64 {
        let picked = *self.picked.get_or_insert_with(|| picker.pick());
        if source == Source::Group {
            return picked / GROUP_KEYS;
        }
        self.members += 1;
        let first = picked - picked % GROUP_KEYS;
        let size = picker.count().saturating_sub(first).clamp(picked - first + 1, GROUP_KEYS);
        first + (picked - first + u64::from(self.members) - 1) % size
    }
}

impl Template {
    /// Encodes the arguments `words`. Placeholders are substituted only if `keys` enables that.
    pub fn new(words: &[Vec<u8>], keys: Placeholders) -> Self {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        Self::raw(encode(&words), keys)
    }

    /// A request that is already encoded.
    pub fn raw(request: Vec<u8>, keys: Placeholders) -> Self {
        let mut slots = Vec::new();
        if keys == Placeholders::Patched {
            for (name, source) in PLACEHOLDERS {
                slots.extend(memmem::find_iter(&request, name).map(|at| (at, source)));
            }
            slots.sort_unstable_by_key(|(at, _)| *at);
        }
        Self { request, slots, has_one_key: false, repeated: Vec::new(), varying: None }
    }

    /// Makes room for `count` requests to be appended at once.
    pub fn repeat(mut self, count: usize) -> Self {
        self.repeated = self.request.repeat(count);
        self
    }

    /// Makes all `__rand_int__` of a request name the same key.
    pub fn with_one_key(mut self) -> Self {
        self.has_one_key = true;
        self
    }

    /// Makes random hash tags the same for all keys of a request. Returns whether it has several
    /// random keys without a tag, which need [`Self::group_keys`].
    pub fn confine_to_slot(&mut self) -> Result<bool, RoutingError> {
        let words = request::decode(&self.request);
        let name = String::from_utf8_lossy(words.first().unwrap_or(&&b""[..])).to_uppercase();
        if ["MULTI", "WATCH"].contains(&&name[..]) {
            return Err(RoutingError::Unroutable(name));
        }
        let keys = request::key_positions(&words).into_iter().map(|at| words[at]);
        let is_random = |key: &&[u8]| !self.slots.is_empty() && memmem::find(key, RANDOM).is_some();
        let (tagged, plain): (Vec<_>, Vec<_>) = keys.filter(is_random).partition(|it| has_tag(it));
        let has_random_tag = |key: &&[u8]| {
            let tag = key.split(|byte| *byte == b'}').next().unwrap_or_default();
            memmem::find(tag, RANDOM).is_some()
        };
        self.has_one_key |= tagged.len() > 1 && tagged.iter().any(has_random_tag);
        Ok(plain.len() > 1)
    }

    /// Gives each random key without a hash tag the tag of its group of a hundred keys, and
    /// takes all keys of a request from one group. The number of keys stays the same.
    pub fn group_keys(&mut self) {
        let words = request::decode(&self.request);
        if words.is_empty() || self.slots.is_empty() {
            return;
        }
        let mut grouped: Vec<Vec<u8>> = words.iter().map(|word| word.to_vec()).collect();
        for at in request::key_positions(&words) {
            let key = words[at];
            if let Some(start) = memmem::find(key, RANDOM).filter(|_| !has_tag(key)) {
                let member = if self.has_one_key { RANDOM } else { MEMBER };
                let (before, after) = (&key[..start], &key[start + DIGITS..]);
                grouped[at] = [b"{", GROUP, b"}", before, member, after].concat();
            }
        }
        *self =
            Self { has_one_key: self.has_one_key, ..Self::new(&grouped, Placeholders::Patched) };
    }

    /// Turns on plain numbers and values that differ, and collects the `unknown` placeholders. Call
    /// it after [`Self::group_keys`].
    pub(crate) fn vary(&mut self, content: Content, unknown: &mut BTreeSet<String>) {
        self.varying = Varying::find(&self.request, content, unknown).map(Box::new);
    }

    /// Whether an argument is only a padded number, which Redis does not accept as an integer.
    pub(crate) fn has_padded_argument(&self) -> bool {
        request::decode(&self.request).contains(&RANDOM)
    }

    /// One request, with its placeholders.
    pub fn request(&self) -> &[u8] {
        &self.request
    }

    /// Appends `count` independent requests. Each `__rand_int__` is drawn separately, unless
    /// [`Self::with_one_key`] was called.
    #[inline]
    pub fn append(&self, out: &mut Vec<u8>, count: usize, picker: &mut Picker) {
        match &self.varying {
            None => self.append_fixed(out, count, picker),
            Some(varying) => self.append_varying(varying, out, count, picker),
        }
    }

    #[cold]
    fn append_varying(
        &self,
        varying: &Varying,
        out: &mut Vec<u8>,
        count: usize,
        picker: &mut Picker,
    ) {
        for _ in 0..count {
            let start = out.len();
            self.append_fixed(out, 1, picker);
            varying.apply(out, start, picker.below(u64::MAX), picker);
        }
    }

    #[inline]
    fn append_fixed(&self, out: &mut Vec<u8>, count: usize, picker: &mut Picker) {
        let start = out.len();
        let mut left = count * self.request.len();
        if left <= self.repeated.len() {
            out.extend_from_slice(&self.repeated[..left]);
        } else {
            while left > 0 {
                out.extend_from_slice(&self.request);
                left -= self.request.len();
            }
        }
        if self.slots.is_empty() {
            return;
        }
        for request in out[start..].chunks_exact_mut(self.request.len()) {
            let mut numbers = Numbers::default();
            for (slot, source) in &self.slots {
                let number = match source {
                    Source::Picked if !self.has_one_key => picker.pick(),
                    _ => numbers.get(*source, picker),
                };
                write_digits(&mut request[*slot..*slot + DIGITS], number);
            }
        }
    }

    /// Appends one command of a multi-command operation. Each placeholder except the send time has
    /// the same value in all of its commands.
    pub fn append_step(&self, out: &mut Vec<u8>, numbers: &mut Numbers, picker: &mut Picker) {
        let start = out.len();
        out.extend_from_slice(&self.request);
        for (slot, source) in &self.slots {
            let digits = &mut out[start + slot..start + slot + DIGITS];
            write_digits(digits, numbers.get(*source, picker));
        }
        if let Some(varying) = &self.varying {
            if numbers.seed == 0 {
                numbers.seed = 1 + picker.below(u32::MAX.into()) as u32;
            }
            varying.apply(out, start, numbers.seed.into(), picker);
        }
    }
}

fn has_tag(key: &[u8]) -> bool {
    key.contains(&b'{')
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholders {
    Literal,
    Patched,
}

/// Start of the clock of [`micros_now`]: its first use.
static EPOCH: OnceLock<Instant> = OnceLock::new();

/// Microseconds on a monotonic clock of this process.
pub fn micros_now() -> u64 {
    EPOCH.get_or_init(Instant::now).elapsed().as_micros() as u64
}

/// Converts `time` to the clock of [`micros_now`]; 0 if it precedes that clock's start.
pub fn micros_since(time: Instant) -> u64 {
    time.saturating_duration_since(*EPOCH.get_or_init(Instant::now)).as_micros() as u64
}

/// Writes the last digits of a number, with leading zeros.
#[inline]
pub(crate) fn write_digits(digits: &mut [u8], mut number: u64) {
    for pair in digits.chunks_exact_mut(2).rev() {
        let low = (number % 100) as u8;
        number /= 100;
        pair.copy_from_slice(&[b'0' + low / 10, b'0' + low % 10]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::keys::Distribution;

    fn words(line: &str) -> Vec<Vec<u8>> {
        line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
    }

    fn picker(distribution: Distribution) -> Picker {
        Picker::new(distribution, 1_000_000_000_000, 0, 1, 1)
    }

    #[test]
    fn each_placeholder_of_each_request_gets_a_key_of_its_own() {
        let template = Template::new(
            &words("MSET key:__rand_int__ a key:__rand_int__ b"),
            Placeholders::Patched,
        );
        let mut out = b"before".to_vec();
        template.append(&mut out, 2, &mut picker(Distribution::Sequential));
        let expected = |first, second| {
            format!(
                "*5\r\n$4\r\nMSET\r\n$16\r\nkey:{first:012}\r\n$1\r\na\r\n\
                 $16\r\nkey:{second:012}\r\n$1\r\nb\r\n"
            )
        };
        let text = String::from_utf8(out).unwrap();
        assert_eq!(text, format!("before{}{}", expected(0, 1), expected(2, 3)));
    }

    #[test]
    fn without_keys_a_placeholder_is_what_it_says() {
        let template = Template::new(&words("GET key:__rand_int__"), Placeholders::Literal);
        let mut out = Vec::new();
        for count in [1, 3] {
            template.clone().repeat(2).append(&mut out, count, &mut picker(Distribution::Uniform));
        }
        assert_eq!(out, b"*2\r\n$3\r\nGET\r\n$16\r\nkey:__rand_int__\r\n".repeat(4));
    }

    #[test]
    fn requests_of_one_operation_name_the_same_key() {
        let [get, set] = ["GET k:__rand_int__", "SET k:__rand_int__ __uniq_int____next_int__"]
            .map(|line| Template::new(&words(line), Placeholders::Patched));
        let mut picker = Picker::new(Distribution::Sequential, 5, 0, 1, 1);
        let mut out = Vec::new();
        for _ in 0..2 {
            let mut numbers = Numbers::default();
            for step in [&get, &set, &set] {
                step.append_step(&mut out, &mut numbers, &mut picker);
            }
        }
        let text = String::from_utf8(out).unwrap();
        for number in [0, 1] {
            assert_eq!(text.matches(&format!("k:{number:012}\r\n")).count(), 3);
            let value = format!("\r\n{number:012}{:012}\r\n", 5 + number);
            assert_eq!(text.matches(&value).count(), 2, "{text}");
        }
    }

    #[test]
    fn the_keys_of_a_request_are_confined_to_a_slot() {
        let cases = [
            ("MGET k:__rand_int__ l:__rand_int__", "MGET {1}k:102 {1}l:100"),
            ("MSET k:__rand_int__ __rand_int__ k:__rand_int__ v", "MSET {1}k:102 0 {1}k:100 v"),
            ("MGET {__rand_int__}a {__rand_int__}b", "MGET {102}a {102}b"),
            ("MGET {t}__rand_int__ {t}__rand_int__", "MGET {t}102 {t}0"),
            ("SET k:__rand_int__ __rand_int__", "SET k:102 0"),
        ];
        for (line, expected) in cases {
            let mut template = Template::new(&words(line), Placeholders::Patched);
            if template.confine_to_slot().unwrap() {
                template.group_keys();
            }
            let mut picker = Picker::new(Distribution::Sequential, 103, 0, 1, 1);
            while picker.pick() < 101 {}
            let mut out = Vec::new();
            template.append(&mut out, 1, &mut picker);
            let text = String::from_utf8(request::decode(&out).join(&b' ')).unwrap();
            let text = text.replace("00000000000", "").replace("000000000", "");
            assert_eq!(text, expected);
        }
        assert!(Template::new(&words("multi"), Placeholders::Literal).confine_to_slot().is_err());
    }

    #[test]
    fn digits_are_those_of_the_number() {
        for number in [0, 7, 99, 100, 123_456_789_012, 999_999_999_999] {
            let mut digits = [0; DIGITS];
            write_digits(&mut digits, number);
            assert_eq!(String::from_utf8_lossy(&digits), format!("{number:012}"));
        }
    }
}
