use std::io::Cursor;

use super::*;

fn start(bytes: impl AsRef<[u8]>, columns: Option<&str>) -> Result<Trace, TraceError> {
    let columns = columns.map(|text| text.parse().unwrap());
    Trace::start("t", Cursor::new(bytes.as_ref().to_vec()), columns.as_ref())
}

/// All requests as `KEY` or `KEY=SIZE`, or the error.
fn read(bytes: impl AsRef<[u8]>, columns: Option<&str>) -> Result<Vec<String>, String> {
    let mut trace = start(bytes, columns).map_err(|error| error.to_string())?;
    let mut all = Vec::new();
    loop {
        match trace.poll() {
            Poll::Pending => thread::yield_now(),
            Poll::Ready(Some(Access { key, bytes })) => {
                let size = bytes.map_or(String::new(), |bytes| format!("={bytes}"));
                all.push(String::from_utf8(key).unwrap() + &size);
            }
            Poll::Ready(None) => return trace.failure.map_or(Ok(all), |it| Err(it.to_string())),
        }
    }
}

#[test]
fn keys_are_read_however_they_were_saved() {
    for text in [
        "a:1\nb\na:1\n",
        "\u{feff}a:1\r\n\r\nb \r\na:1",
        "a:1\rb\ra:1\r\u{1a}",
        "# exported today\nKey\n\"a:1\"\nb\n# more\na:1\n",
        "Keys of the shop\n\nkey\na:1\nb\na:1\n",
        "time,Cache Key,op\n1,a:1,get\n2,b,get\n3,a:1,set\n",
    ] {
        assert_eq!(read(text, None).unwrap(), ["a:1", "b", "a:1"], "{text:?}");
    }
    for keys in [&["1", "2"][..], &["user|1", "user|2"], &["a", "id", "#tag", "page 2", "x,y"]] {
        assert_eq!(read(keys.join("\n"), None).unwrap(), keys);
    }
}

#[test]
fn sizes_are_read_however_they_were_saved() {
    for text in [
        "é,10\nb\nc,0\n",
        "é  10\nb\n  c 0 \n",
        "é\t10\t\nb\t\t\nc\t0\t\n",
        "```csv\nkey,size\né,1.00E+01\nb,\nc,0\n```\n",
        "name,weight\né,10.0\nb,\nc,0.0\n",
        "sep=;\nMonday;;\n;;\nSize (bytes);id;Key\n10;1;é\n;2;b\n0;3;\"c\"\n",
        "\u{feff}key, size\né, 10\n\u{feff}key, size\nb,\nc, 0\n",
        "key|key_size|value_size\né|2|10\nb|1|\nc|1|0\n",
    ] {
        let units =
            || "\u{feff}".encode_utf16().chain(text.trim_matches('\u{feff}').encode_utf16());
        let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), &little, &big] {
            assert_eq!(read(bytes, None).unwrap(), ["é=10", "b", "c=0"], "{text:?}");
        }
    }
    assert_eq!(read("key,size\n\"a,\"\"b\"\" \",1", None).unwrap(), ["a,\"b\" =1"]);
}

#[test]
fn columns_can_be_selected() {
    assert_eq!(read("0,a,1,10\n0,b,1,20\n", Some("2,4")).unwrap(), ["a=10", "b=20"]);
    assert_eq!(read("t path len\n0 a 10\n", Some("2,3")).unwrap(), ["a=10"]);
    assert_eq!(read("t;Path;len\n0;a;10\n", Some("path")).unwrap(), ["a"]);
    assert_eq!(read("a,1\nb,2\n", Some("line")).unwrap(), ["a,1", "b,2"]);
    assert!(read("a,1\n", Some("3")).unwrap_err().contains("has the columns given"));
    assert!(["", "0", "1,", "1,2,3"].iter().all(|text| text.parse::<Columns>().is_err()));
}

#[test]
fn errors_name_the_line_and_the_cause() {
    let late = "a,1\r\n".repeat(5000) + "b,many\r\n";
    let long = "a\n".to_owned() + &"b".repeat(LINE_BYTES_MAX + 1);
    let cases: [(&[u8], &str); 11] = [
        (b"", "trace t: it contains no keys"),
        (b"key,size\n\n", "trace t: it contains no keys"),
        (b"\x1f\x8b\x08\0", "zcat FILE"),
        (b"a\nb\0\n", "line 2: found a NUL byte"),
        (b"0,a,1\n0,b,1\n", "separated by commas, but no header"),
        (b"key,size\na,1.000\n", "line 2: invalid size '1.000'"),
        (b"key,size\na,1,000\n", "line 2: found 3 columns instead of 2"),
        (b"key,size\n\n,5\n", "line 3: the key in column 1 is missing"),
        (b"key,size\n\"a,5\n", "line 2: a quote is not closed"),
        (late.as_bytes(), "line 5001: invalid size 'many'"),
        (long.as_bytes(), "line 2: the line is longer"),
    ];
    for (bytes, expected) in cases {
        let error = read(bytes, None).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn a_long_trace_keeps_its_order() {
    let keys: Vec<String> = (0..50_000).map(|number| format!("k{number}")).collect();
    assert_eq!(read(keys.join("\n"), None).unwrap(), keys);
}
