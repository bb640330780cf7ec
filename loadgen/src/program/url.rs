//! The URL of `-u`: `redis://[[user:]password@]host[:port][/database]`. No error quotes it, since
//! it may hold a password.

use crate::program::options::BenchOptions;

/// Sets the server, and the login and database unless other options have.
pub(crate) fn apply(url: &str, options: &mut BenchOptions) -> Result<(), &'static str> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let tls = &mut options.tls;
    tls.tls |= match &scheme.to_ascii_lowercase()[..] {
        "redis" | "valkey" => false,
        "rediss" | "valkeys" => true,
        _ => return Err("-u takes a redis:// or rediss:// URL"),
    };
    let has_file = [&tls.cacert, &tls.cacertdir, &tls.cert].iter().any(|it| it.is_some());
    if !tls.tls && (has_file || tls.insecure || tls.sni.is_some()) {
        return Err("the TLS options need --tls or a rediss:// URL");
    }
    let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
    if rest.contains(['?', '#']) {
        return Err("a URL cannot have parameters; use options instead");
    }
    let (mut host, database) = rest.split_once('/').unwrap_or((rest, ""));
    if let Some((name, port)) = host.rsplit_once(':').filter(|_| !host.ends_with(']')) {
        options.port = port.parse().map_err(|_| "the URL's port is invalid")?;
        host = name;
    }
    if !host.is_empty() {
        options.hosts = vec![host.trim_matches(['[', ']']).to_owned()];
    }
    if !database.is_empty() && options.dbnum == 0 {
        options.dbnum = database.parse().map_err(|_| "a URL's path must be a database number")?;
    }
    let (user, password) = login.split_once(':').unwrap_or(("", login));
    for (text, option) in [(user, &mut options.user), (password, &mut options.password)] {
        if !text.is_empty() {
            let invalid = "a URL's user and password must be percent-encoded UTF-8; write % as %25";
            option.get_or_insert(decode(text).ok_or(invalid)?);
        }
    }
    if options.user.is_some() {
        options.password.get_or_insert_default();
    }
    Ok(())
}

fn decode(text: &str) -> Option<String> {
    let mut pieces = text.as_bytes().split(|byte| *byte == b'%');
    let mut bytes = pieces.next()?.to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_first_chunk()?;
        bytes.push(crate::base::units::parse_hex(*digits)?);
        bytes.extend(rest);
    }
    String::from_utf8(bytes).ok()
}

#[test]
fn a_url_has_an_address_a_login_and_a_database() {
    for (url, expected) in [
        ("redis://pw@a", "a 6379 false AUTH pw"),
        ("REDISS://:7/", "127.0.0.1 7 true "),
        ("valkey://me:p:@/?w@[::1]/3", "::1 6379 false AUTH me p:@/?w SELECT 3"),
        ("redis://m%3Ae:%25%c3%a9+@[::1]:7", "::1 7 false AUTH m:e %é+"),
        ("redis://me:@a", "a 6379 false AUTH me "),
    ] {
        let mut it = <BenchOptions as clap::Parser>::parse_from(["x"]);
        apply(url, &mut it).unwrap();
        let login = it.login().commands().concat().join(" ");
        assert_eq!(format!("{} {} {} {login}", it.hosts[0], it.port, it.tls.tls), expected);
    }
}
