//! Counts the requests in a stream of RESP arrays, without looking at their arguments.

/// The position in one client's stream, which may arrive in pieces of any size.
#[derive(Default)]
pub struct Requests {
    /// Arguments of the current request that are not complete; 0 between requests.
    arguments: usize,
    /// Bytes left of the current argument, including its CRLF.
    body: usize,
    /// The digits so far of the current `*` or `$` line.
    length: usize,
}

impl Requests {
    /// Returns how many requests end in `bytes`.
    pub fn count(&mut self, mut bytes: &[u8]) -> usize {
        let mut complete = 0;
        while let Some((&byte, rest)) = bytes.split_first() {
            if self.body > 0 {
                let skipped = self.body.min(bytes.len());
                bytes = &bytes[skipped..];
                self.body -= skipped;
                self.arguments -= usize::from(self.body == 0);
                complete += usize::from(self.arguments == 0);
                continue;
            }
            bytes = rest;
            match byte {
                b'0'..=b'9' => {
                    let digit = usize::from(byte - b'0');
                    self.length = self.length.saturating_mul(10).saturating_add(digit);
                }
                b'\n' if self.arguments == 0 => self.arguments = std::mem::take(&mut self.length),
                b'\n' => self.body = std::mem::take(&mut self.length).saturating_add(2),
                _ => {}
            }
        }
        complete
    }
}

#[test]
fn requests_are_counted_wherever_the_stream_is_cut() {
    let request = mayfly::client::encode(&[b"SET", b"", b"*1\r\n$10\r\nlooks like RESP"]);
    let stream = request.repeat(3);
    for size in 1..=stream.len() {
        let (mut requests, mut read, mut counted) = (Requests::default(), 0, 0);
        for piece in stream.chunks(size) {
            read += piece.len();
            counted += requests.count(piece);
            assert_eq!(counted, read / request.len(), "pieces of {size}");
        }
    }
}
