//! The content of values. PURE: randomness comes from a seed.

use std::str::FromStr;

use fastrand::Rng;

/// Each block has the ratio by itself, so that it also holds for a compressor with a small window.
const BLOCK_BYTES: usize = 4096;

/// Fills a value that is generated at send time. No UTF-8 text, and so no command, has this byte.
const BLANK: u8 = 0xf9;

#[derive(Clone, Copy, Debug, Default, PartialEq, serde::Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum Content {
    #[default]
    Same,
    /// Random bytes, followed by as many zeros as it takes to compress by `ratio`.
    Random { ratio: f64 },
}

impl Content {
    /// The value that a template is built with.
    pub fn prototype(self, len: usize) -> Vec<u8> {
        match self {
            Self::Same => data(len),
            Self::Random { .. } => vec![BLANK; len],
        }
    }

    /// Whether an argument is a prototype that needs [`Self::overwrite`].
    pub fn is_blank(self, argument: &[u8]) -> bool {
        self != Self::Same && !argument.is_empty() && argument.iter().all(|it| *it == BLANK)
    }

    pub fn overwrite(self, value: &mut [u8], seed: u64) {
        let Self::Random { ratio } = self else { return };
        let mut rng = Rng::with_seed(seed);
        for block in value.chunks_mut(BLOCK_BYTES) {
            let (random, rest) = block.split_at_mut((block.len() as f64 / ratio).ceil() as usize);
            rng.fill(random);
            rest.fill(0);
        }
    }
}

/// A printable, pseudo-random value of `len` bytes. It is hard to compress, and the same in every
/// run.
pub fn data(len: usize) -> Vec<u8> {
    let mut rng = fastrand::Rng::with_seed(1234);
    std::iter::repeat_with(|| rng.alphanumeric() as u8).take(len).collect()
}

impl FromStr for Content {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match (text, text.strip_prefix("compress:").map(str::parse)) {
            ("same", _) => Ok(Self::Same),
            ("random", _) => Ok(Self::Random { ratio: 1.0 }),
            (_, Some(Ok(ratio @ 1.0..=100.0))) => Ok(Self::Random { ratio }),
            _ => Err("expected same, random, or compress:RATIO with a ratio from 1 to 100"),
        }
    }
}

impl TryFrom<String> for Content {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}
