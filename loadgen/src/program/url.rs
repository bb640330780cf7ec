//! Applies the URL of `-u` to the options. No error quotes it, since it may hold a password.

use mayfly::client::Url;

use crate::program::options::BenchOptions;

/// Sets the server, and the login and database unless other options have.
pub(crate) fn apply(text: &str, options: &mut BenchOptions) -> Result<(), String> {
    let url = Url::parse(text).map_err(|it| it.to_string())?;
    let tls = &mut options.tls;
    tls.tls |= url.uses_tls;
    let has_file = [&tls.cacert, &tls.cacertdir, &tls.cert].iter().any(|it| it.is_some());
    if !tls.tls && (has_file || tls.insecure || tls.sni.is_some()) {
        return Err("the TLS options need --tls or a rediss:// URL".into());
    }
    if options.dbnum == 0 {
        let database = url.database().map_err(|it| it.to_string())?;
        options.dbnum =
            database.try_into().map_err(|_| "the URL's database number is too large")?;
    }
    (options.hosts, options.port) = (vec![url.host], url.port);
    options.user = options.user.take().or(url.user);
    options.password = options.password.take().or(url.password);
    Ok(())
}

#[test]
fn a_url_has_an_address_a_login_and_a_database() {
    for (url, expected) in [
        ("redis://pw@a", "a 6379 false AUTH pw"),
        ("REDISS://:7/", "127.0.0.1 7 true "),
        ("valkey://me:p:@/?w@[::1]/3", "::1 6379 false AUTH me p:@/?w SELECT 3"),
        ("redis://m%3Ae:%25%c3%a9+@[::1]:7", "::1 7 false AUTH m:e %é+"),
        ("redis://a/1?db=2", "a 6379 false SELECT 2"),
        ("redis://[a]:7", "a 7 false "),
        ("redis://::1:7", "::1 7 false "),
        ("redis://me:@a", "a 6379 false AUTH me "),
    ] {
        let mut it = <BenchOptions as clap::Parser>::parse_from(["x"]);
        apply(url, &mut it).unwrap();
        let login = it.login().commands().concat().join(" ");
        assert_eq!(format!("{} {} {} {login}", it.hosts[0], it.port, it.tls.tls), expected);
    }
}

#[test]
fn options_override_the_url() {
    let mut it = <BenchOptions as clap::Parser>::parse_from(["x", "--dbnum=3", "--pass=b"]);
    apply("redis://me:a@host/name", &mut it).unwrap();
    assert_eq!(it.login().commands().concat().join(" "), "AUTH me b SELECT 3");
}
