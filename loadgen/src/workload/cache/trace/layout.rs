//! Finds the key and size columns in the first lines of a trace, and parses lines accordingly.

use std::fmt;
use std::str::FromStr;

use super::Problem;
use crate::base::lines::Line;
use crate::base::parse::VALUE_BYTES_MAX;
use crate::workload::cache::Access;

/// In order of preference. A space stands for any run of spaces and tabs.
const SEPARATORS: [(u8, &str); 5] =
    [(b'\t', "tabs"), (b',', "commas"), (b';', "semicolons"), (b'|', "bars"), (b' ', "spaces")];

/// Column names in order of preference, as [`normalized`] returns them.
const KEY_NAMES: [&str; 8] =
    ["key", "keys", "cachekey", "keyname", "objectid", "objid", "url", "id"];
const SIZE_NAMES: [&str; 9] = [
    "valuesize",
    "valuebytes",
    "valuesizebytes",
    "size",
    "sizebytes",
    "bytes",
    "objectsize",
    "objsize",
    "length",
];

/// The argument of `--trace-columns`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Columns {
    WholeLine,
    Selected { key: Column, size: Option<Column> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Column {
    /// Counted from 0.
    Index(usize),
    Name(String),
}

impl FromStr for Columns {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected KEY or KEY,SIZE, each a column's name or number from 1";
        let column = |text: &str| match text.trim().parse::<usize>() {
            Ok(number) => number.checked_sub(1).map(Column::Index).ok_or(EXPECTED),
            Err(_) if normalized(text.as_bytes()).is_empty() => Err(EXPECTED),
            Err(_) => Ok(Column::Name(normalized(text.as_bytes()))),
        };
        match text.split(',').collect::<Vec<_>>()[..] {
            ["line"] => Ok(Self::WholeLine),
            [key] => Ok(Self::Selected { key: column(key)?, size: None }),
            [key, size] => Ok(Self::Selected { key: column(key)?, size: Some(column(size)?) }),
            _ => Err(EXPECTED),
        }
    }
}

#[derive(Debug, Default)]
pub struct Layout {
    /// `None` if each line is one key.
    separator: Option<u8>,
    key: usize,
    size: Option<usize>,
    /// A line with more columns has a separator in an unquoted field.
    columns_max: Option<usize>,
    /// Lines up to this one are skipped, and so are its repetitions in concatenated files.
    header: Option<(u64, Vec<u8>)>,
}

impl Layout {
    pub fn detect(sample: &[Line], columns: Option<&Columns>) -> Result<Self, Problem> {
        match columns {
            Some(Columns::WholeLine) => Ok(Self::default()),
            Some(Columns::Selected { key, size }) => Self::selected(sample, key, size.as_ref()),
            None => Self::from_header(sample).map_or_else(|| Self::from_shape(sample), Ok),
        }
    }

    /// Looks for a line with the name of a key column. Any lines before it are titles.
    fn from_header(sample: &[Line]) -> Option<Self> {
        sample.iter().enumerate().find_map(|(index, line)| {
            let (separator, names) = candidates(line).find(|(separator, names)| {
                let has = |known| position(names, known).is_some();
                // A title may well mention keys.
                has(&KEY_NAMES) && (*separator != Some(b' ') || has(&SIZE_NAMES))
            })?;
            let (key, size) = (position(&names, &KEY_NAMES)?, position(&names, &SIZE_NAMES));
            // Further down, a line is a header only if it differs in shape from those above it.
            // Otherwise it is a request for a key such as "id".
            let is_alike = |above: &Line| {
                let fields = split(&above.text, separator).unwrap_or_default();
                match separator {
                    Some(_) => fields.len() == names.len() && size.is_none(),
                    None => !above.text.trim_ascii().contains(&b' '),
                }
            };
            let header = Some((line.number, line.text.clone()));
            let columns_max = separator.map(|_| names.len());
            (!sample[..index].iter().any(is_alike)).then_some(Self {
                separator,
                key,
                size,
                columns_max,
                header,
            })
        })
    }

    /// Without a header, a trace is keys, or keys and sizes. Anything else is ambiguous.
    fn from_shape(sample: &[Line]) -> Result<Self, Problem> {
        for (separator, name) in SEPARATORS.into_iter().filter(|(byte, _)| *byte != b'|') {
            let row = |line: &Line| split(&line.text, Some(separator)).unwrap_or_default();
            let rows: Vec<_> = sample.iter().map(row).collect();
            let is_sized = |row: &&Vec<Vec<u8>>| row.len() == 2 && parse_size(&row[1]).is_ok();
            let sized = rows.iter().filter(is_sized).count();
            let several = rows.iter().filter(|row| row.len() > 1).count();
            if 2 * sized >= rows.len() || (sized > 0 && sized == several && separator != b' ') {
                let mut layout = Self { separator: Some(separator), ..Self::default() };
                (layout.size, layout.columns_max) = (Some(1), Some(2));
                return Ok(layout.with_unnamed_header(sample));
            }
            if 2 * several > rows.len() {
                return Err(Problem::Ambiguous(name));
            }
        }
        Ok(Self::default())
    }

    fn selected(sample: &[Line], key: &Column, size: Option<&Column>) -> Result<Self, Problem> {
        let index = |column: &Column, names: &[String]| match column {
            Column::Index(index) => (*index < names.len()).then_some(*index),
            Column::Name(name) => position(names, &[name]),
        };
        let is_named = [Some(key), size].iter().any(|it| matches!(it, Some(Column::Name(_))));
        let found = sample.iter().find_map(|line| {
            candidates(line).find_map(|(separator, names)| {
                let key = index(key, &names)?;
                let size = size.map_or(Some(None), |size| index(size, &names).map(Some))?;
                let is_header = is_named || KEY_NAMES.contains(&&names[key][..]);
                let header = is_header.then(|| (line.number, line.text.clone()));
                Some(Self { separator, key, size, columns_max: None, header })
            })
        });
        found.map(|layout| layout.with_unnamed_header(sample)).ok_or(Problem::NoSuchColumns)
    }

    /// Treats the first line as a header if it has a word in the size column.
    fn with_unnamed_header(mut self, sample: &[Line]) -> Self {
        if let (None, Some(size), [first, _, ..]) = (&self.header, self.size, sample)
            && let Ok(fields) = split(&first.text, self.separator)
            && fields.get(size).and_then(|field| field.first()).is_some_and(u8::is_ascii_alphabetic)
        {
            self.header = Some((first.number, first.text.clone()));
        }
        self
    }

    /// `None` for a header or title.
    pub fn parse(&self, line: &Line) -> Result<Option<Access>, Problem> {
        if self.header.as_ref().is_some_and(|it| line.number <= it.0 || line.text == it.1) {
            return Ok(None);
        }
        let mut fields = split(&line.text, self.separator)?;
        if let Some(expected) = self.columns_max.filter(|max| fields.len() > *max) {
            return Err(Problem::ExtraColumns { found: fields.len(), expected });
        }
        let size = self.size.and_then(|size| fields.get(size)).filter(|size| !size.is_empty());
        let bytes = size.map(|size| parse_size(size)).transpose()?;
        let key = fields.get_mut(self.key).map(std::mem::take).filter(|key| !key.is_empty());
        Ok(Some(Access { key: key.ok_or(Problem::NoKey(self.key + 1))?, bytes }))
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match SEPARATORS.iter().find(|(byte, _)| Some(*byte) == self.separator) {
            Some((_, name)) => write!(f, "separated by {name}, keys in column {}", self.key + 1)?,
            None => write!(f, "one key per line")?,
        }
        match self.size {
            Some(size) => write!(f, ", sizes in column {}", size + 1)?,
            None => write!(f, ", sizes from -d")?,
        }
        self.header.as_ref().map_or(Ok(()), |(number, _)| write!(f, ", header in line {number}"))
    }
}

/// The ways to read a line as column names: with each separator in it, and then whole.
fn candidates(line: &Line) -> impl Iterator<Item = (Option<u8>, Vec<String>)> {
    let text = line.text.trim_ascii_end();
    let separators = SEPARATORS.iter().map(|it| it.0).filter(move |byte| text.contains(byte));
    separators.map(Some).chain([None]).filter_map(move |separator| {
        let fields = split(text, separator).ok()?;
        Some((separator, fields.iter().map(|field| normalized(field)).collect()))
    })
}

fn position(names: &[String], known: &[&str]) -> Option<usize> {
    known.iter().find_map(|known| names.iter().position(|name| name == known))
}

/// A column name in lower case, without spaces or the punctuation that names commonly have.
fn normalized(name: &[u8]) -> String {
    let is_noise = |c: char| c.is_whitespace() || "_-()#".contains(c);
    String::from_utf8_lossy(name).replace(is_noise, "").to_lowercase()
}

/// Splits a line into trimmed fields, which may be quoted as in CSV. Drops empty fields at the end.
fn split(line: &[u8], separator: Option<u8>) -> Result<Vec<Vec<u8>>, Problem> {
    let is_separator =
        |byte: &u8| Some(*byte) == separator || (separator == Some(b' ') && *byte == b'\t');
    let is_padding =
        |byte: &u8| byte.is_ascii_whitespace() && (separator == Some(b' ') || !is_separator(byte));
    let mut bytes = line.iter().copied().peekable();
    let mut fields = Vec::new();
    while bytes.peek().is_some() {
        while bytes.next_if(is_padding).is_some() {}
        let mut field = Vec::new();
        if bytes.next_if_eq(&b'"').is_some() {
            loop {
                match bytes.next().ok_or(Problem::OpenQuote)? {
                    b'"' if bytes.next_if_eq(&b'"').is_none() => break,
                    byte => field.push(byte),
                }
            }
        }
        let quoted = field.len();
        field.extend(bytes.by_ref().take_while(|byte| !is_separator(byte)));
        field.truncate(quoted + field[quoted..].trim_ascii_end().len());
        fields.push(field);
    }
    while fields.pop_if(|field| field.is_empty()).is_some() {}
    Ok(fields)
}

fn parse_size(field: &[u8]) -> Result<usize, Problem> {
    let text = String::from_utf8_lossy(field);
    // Data frames write whole numbers as 100.0. Three zeros could be a thousands group instead.
    let whole = [".0", ".00", ",0", ",00"].iter().find_map(|zeros| text.strip_suffix(zeros));
    let scientific = || {
        let number: f64 =
            text.parse().ok().filter(|_| text.contains("E+") || text.contains("e+"))?;
        (number >= 0.0 && number.fract() == 0.0).then_some(number as usize)
    };
    let bytes = whole.unwrap_or(&text).parse().ok().or_else(scientific);
    let bytes = bytes.filter(|bytes| *bytes <= VALUE_BYTES_MAX);
    bytes.ok_or_else(|| Problem::Size(text.escape_debug().take(40).collect()))
}
