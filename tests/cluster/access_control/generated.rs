//! `mayfly certificates`.

use rustix::process::Signal;
use support::permit;
use support::process::{binary, free_ports, run_tool};
use support::wait::{self, LONG};

use crate::site::Site;

/// Defines `end NAME`, which prints when `NAME.crt` expires, in Unix seconds.
const END: &str =
    r#"end() { date +%s -d "$(openssl x509 -in $1.crt -noout -enddate | cut -d= -f2)"; }"#;

fn certificates(site: &Site, options: &str) -> (bool, String) {
    run_tool(&binary(), format!("certificates --out {} {options}", site.folder).trim_end())
}

#[track_caller]
fn assert_prints(site: &Site, options: &str, succeeds: bool, words: &str) {
    let (has_succeeded, text) = certificates(site, options);
    assert!(has_succeeded == succeeds && text.contains(words), "{options}: {text}");
}

#[test]
fn the_ca_is_never_overwritten() {
    let site = Site::new();
    site.shell(&format!("{END}; test $(end ca) -gt $(($(end node) + 3000 * 86400))"));
    assert_prints(&site, "", false, "use --renew");
    site.shell("cp ca.key kept; mv ca.crt away");
    assert_prints(&site, "", false, "the file already exists");
    assert_prints(&site, "--host new.test", false, "the file already exists");
    assert_prints(&site, "--renew", false, "ca.crt: not found");
    site.shell("cmp ca.key kept; test ! -e ca.crt; test $(stat -c %a node.key) = 600");
    site.shell("mv away ca.crt; cp node.key ca.key");
    assert_prints(&site, "--renew", false, "the key does not match ca.crt");
    site.shell("openssl req -x509 -key ca.key -subj /CN=other -out ca.crt");
    assert_prints(&site, "--renew", false, "use the tool that generated it");
}

#[test]
fn certificates_are_added_and_renewed_under_a_running_node() {
    let (_permit, site, port) = (permit::light(), Site::new(), free_ports(1));
    let node = site.start(port, "--init-now --tls-auth-clients-user CN");
    site.expect(port, "ACL SETUSER till on +@all", "OK");
    site.shell("chmod 640 node.crt; mkdir before; cp -p *.* before");
    assert_prints(&site, "--host one.test,10.0.0.1", true, "node.crt, valid until");
    assert_prints(&site, "--user till", true, "client-till.crt and client-till.key");
    site.shell("cmp client.crt before/client.crt; cp client-till.crt before");
    assert_prints(&site, "--renew --days 900 --host two.test", true, "SIGHUP");
    site.shell(&format!(
        r#"{END}
        for file in ca.crt ca.key node.key client.key; do cmp $file before/$file; done
        for it in node client client-till; do
            openssl verify -x509_strict -CAfile ca.crt $it.crt
            test $(end $it) -gt $(end before/$it)
            test $(openssl x509 -in $it.crt -noout -serial) != \
                $(openssl x509 -in before/$it.crt -noout -serial)
        done
        for ip in 10.0.0.1 ::1; do openssl verify -CAfile ca.crt -verify_ip $ip node.crt; done
        test $(stat -c %a node.crt) = 640; test "$(ls -A)" = "$(ls)""#
    ));
    node.signal(Signal::HUP);
    let status = format!("status 127.0.0.1:{port} --cacert @/ca.crt --cert @/client.crt");
    for host in ["one.test", "two.test", "localhost"] {
        let status = format!("{status} --key @/client.key --sni {host}").replace('@', &site.folder);
        wait::until_true(host, LONG, || run_tool(&binary(), &status).1.contains("leader"));
    }
    let till = "--cert @/client-till.crt --key @/client-till.key ACL WHOAMI";
    site.expect(port, &till.replace('@', &site.folder), "till");
}

/// Earlier releases gave the CA the same lifetime as the certificates.
#[test]
fn a_short_lived_ca_is_extended_with_the_same_key() {
    let site = Site::new();
    site.shell("openssl x509 -in ca.crt -signkey ca.key -days 5 -out ca.crt; cp ca.crt kept");
    assert_prints(&site, "--renew", true, "copy it over ca.crt");
    site.shell(&format!(
        "{END}; cmp ca.crt kept; test $(end node) -lt $(end ca)
        openssl verify -CAfile ca.crt node.crt; openssl verify -CAfile ca-extended.crt node.crt
        openssl x509 -in ca.crt -signkey ca.key -days -1 -out ca.crt; cp node.crt short.crt"
    ));
    assert_prints(&site, "--renew", false, "copy it over ca.crt");
    site.shell("cmp node.crt short.crt; mv ca-extended.crt ca.crt");
    assert_prints(&site, "--renew", true, "node.crt, valid until");
    site.shell(&format!(
        "{END}; test $(end node) -gt $(($(end short) + 800 * 86400)); test ! -e ca-extended.crt
        openssl verify -CAfile ca.crt node.crt short.crt; openssl verify -CAfile kept node.crt"
    ));
}
