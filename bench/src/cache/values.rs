//! Generates the values of a web site's cache. Each depends only on the number of its key.

use std::fmt::Write;

pub const DESCRIPTION: &str =
    "70 % sessions, 25 % JSON records, 4.5 % query results and 0.5 % HTML pages";

/// SplitMix64.
struct Generator(u64);

impl Generator {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    /// Words of a vocabulary of 32,000, whose frequencies follow Zipf's law.
    fn text(&mut self, words: u64) -> String {
        const LETTERS: &[u8] = b"eeeetttaaaooiinnsshrrdlcumwfgypbvk";
        let mut text = String::new();
        for _ in 0..words {
            let octave = self.below(15);
            let mut word = Self((1 << octave) + self.below(1 << octave));
            for _ in 0..2 + octave / 3 + word.below(3) {
                text.push(LETTERS[word.below(LETTERS.len() as u64) as usize].into());
            }
            text.push(' ');
        }
        text
    }

    fn session(&mut self) -> String {
        let locale = ["en-US", "de-DE", "ja-JP"][self.below(3) as usize];
        let [a, b, c, d] = [(); 4].map(|()| self.next());
        format!(
            "{{\"cookie\":{{\"originalMaxAge\":86400000,\"expires\":{},\"secure\":true,\
             \"httpOnly\":true,\"path\":\"/\",\"sameSite\":\"lax\"}},\"csrf\":\"{a:016x}{b:016x}\",\
             \"user\":\"{c:016x}{d:016x}\",\"locale\":\"{locale}\",\"cart\":[{}]}}",
            1_800_000_000 + self.below(86_400),
            self.below(1_000_000),
        )
    }

    fn record(&mut self) -> String {
        let [id, price, stock] = [10_000_000, 50_000, 500].map(|bound| self.below(bound));
        let words = 20 + self.below(80);
        let [title, category, description] = [5, 1, words].map(|words| self.text(words));
        format!(
            "{{\"id\":{id},\"title\":\"{title}\",\"category\":\"{category}\",\"price\":\
             {{\"amount\":{price},\"currency\":\"EUR\"}},\"availability\":{{\"in_stock\":{stock},\
             \"ships_within_days\":2}},\"image\":\"/media/products/{:016x}.jpg\",\
             \"description\":\"{description}\",\"published\":true}}",
            self.next(),
        )
    }

    fn page(&mut self) -> String {
        let mut page = "<!doctype html><html><body><ul class=\"products\">".to_owned();
        for _ in 0..100 {
            let (id, title, text) = (self.below(10_000_000), self.text(4), self.text(20));
            // Writing to a string cannot fail.
            let _ = write!(
                page,
                "<li class=\"product card\"><a class=\"card-link\" href=\"/products/{id}\">\
                 <h3 class=\"card-title\">{title}</h3></a><p class=\"card-text\">{text}</p></li>"
            );
        }
        page + "</ul></body></html>"
    }
}

/// A JSON record of about 700 bytes.
pub fn record(number: u64) -> Vec<u8> {
    Generator(Generator(number).next()).record().into_bytes()
}

/// The fields and values of a session as Spring Session stores it, with JSON attributes.
pub fn session_hash(number: u64) -> Vec<Vec<u8>> {
    let mut generator = Generator(Generator(number).next());
    let created = 1_800_000_000_000 + generator.below(86_400_000);
    let accessed = created + generator.below(1_800_000);
    strings([
        ("creationTime", created.to_string()),
        ("lastAccessedTime", accessed.to_string()),
        ("maxInactiveInterval", "1800".to_owned()),
        ("sessionAttr:context", generator.session()),
    ])
}

/// The fields and values of a waiting BullMQ job, whose payload is a [`record`].
pub fn job(number: u64) -> Vec<Vec<u8>> {
    let options = r#"{"attempts":3,"backoff":{"delay":1000,"type":"exponential"}}"#;
    strings([
        ("name", "index-product".to_owned()),
        ("data", Generator(Generator(number).next()).record()),
        ("opts", options.to_owned()),
        ("timestamp", (1_800_000_000_000 + 7 * number).to_string()),
        ("delay", "0".to_owned()),
        ("priority", "0".to_owned()),
    ])
}

fn strings<const N: usize>(pairs: [(&str, String); N]) -> Vec<Vec<u8>> {
    pairs.into_iter().flat_map(|(field, value)| [field.into(), value.into_bytes()]).collect()
}

/// About 27 kB of HTML for each of `parts`.
pub fn page(number: u64, parts: usize) -> Vec<u8> {
    let mut generator = Generator(Generator(number).next());
    (0..parts).flat_map(|_| generator.page().into_bytes()).collect()
}

/// As many random bytes, like a value that its client has compressed.
pub fn noise(number: u64) -> Vec<u8> {
    let mut generator = Generator(Generator(number).next());
    (0..700 / 8).flat_map(|_| generator.next().to_le_bytes()).collect()
}

/// A value that is too short to be compressed.
pub fn short(number: u64) -> Vec<u8> {
    record(number)[..100].to_vec()
}

pub fn value(number: u64) -> String {
    let mut generator = Generator(Generator(number).next());
    match generator.below(200) {
        0..140 => generator.session(),
        140..190 => generator.record(),
        190..199 => format!("[{}]", [(); 10].map(|()| generator.record()).join(",")),
        _ => generator.page(),
    }
}

#[test]
fn values_are_repeatable_and_of_mixed_sizes() {
    let lens = Vec::from_iter((0..2000).map(|number| value(number).len()));
    assert!(value(7) == value(7) && value(7) != value(8));
    assert!(lens.iter().min() < Some(&300) && lens.iter().max() > Some(&20_000));
}
