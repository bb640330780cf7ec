//! Which certificates are accepted, compared with Redis 8.8.

use support::client::{Client, Value};
use support::process::{Process, free_ports};
use support::{permit, servers};

use crate::site::{Site, cli, expect_logged};

/// Shell functions. `root NAME [OPTION...]` makes a CA, and `leaf NAME ISSUER EXTENSIONS
/// [OPTION...]` a certificate with its issuer's chain. Both generate a key unless there is one.
const FUNCTIONS: &str = r#"
    key() { [ -e $1.key ] || openssl ecparam -genkey -name ${2:-prime256v1} -out $1.key; }
    root() { n=$1; shift; key $n; openssl req -x509 -key $n.key -subj /CN=$n -out $n.crt "$@"; }
    leaf() {
        n=$1 by=$2; printf "$3" >extensions; shift 3; key $n
        [ -s extensions ] && set -- -extfile extensions "$@"
        openssl req -new -key $n.key -subj /CN=$n |
            openssl x509 -req -CA $by.crt -CAkey $by.key -out $n.crt "$@"
        cat $by.crt >>$n.crt
    }
    expire() { openssl x509 -in $1.crt -signkey $1.key -days -1 -out $1.crt; }
    CA=basicConstraints=CA:TRUE PLAIN=basicConstraints=CA:FALSE
"#;

/// Mayfly and Redis with the same files.
struct Servers {
    node: Process,
    _redis: Process,
    /// Each server's plaintext port. Its TLS port is the next one.
    ports: [u16; 2],
    site: Site,
}

impl Servers {
    fn start() -> Self {
        let (site, first) = (Site::new(), free_ports(4));
        let node = site.start(first + 1, &format!("--init-now --port {first}"));
        let ports = format!("--port {} --tls-port {}", first + 2, first + 3);
        let options = format!("{ports} --bind 127.0.0.1 --save '' {}", site.files());
        let redis = Process::start(&servers::redis(), &options);
        for port in [first + 1, first + 3] {
            site.expect(port, "ECHO up", "up");
        }

        Self { node, _redis: redis, ports: [first, first + 2], site }
    }

    fn set(&self, settings: &str) {
        let command = format!("CONFIG SET {}", settings.replace('@', &self.site.folder));
        for port in self.ports {
            assert_eq!(Client::connect(port).call(&command), Value::ok(), "{command} at {port}");
        }
    }

    /// Runs `script` in a new directory. It must leave `it.crt` and `it.key` for the client, and
    /// the CAs in `trusted.crt` or the directory `trusted`. Returns whether each server accepts it.
    fn accept(&self, name: &str, script: &str) -> [bool; 2] {
        let rest = "[ -e trusted.crt ] || cp ../ca.crt trusted.crt; mkdir -p trusted";
        self.site.shell(&format!("{FUNCTIONS}\nmkdir {name}; cd {name}\n{script}\n{rest}"));
        self.set(&format!(
            "tls-ca-cert-file @/{name}/trusted.crt tls-ca-cert-dir @/{name}/trusted"
        ));
        let files = format!("--cert {0}/{name}/it.crt --key {0}/{name}/it.key", self.site.folder);
        self.ports
            .map(|port| cli(&format!("-p {} --tls --insecure {files} ECHO in", port + 1)) == "in")
    }
}

#[test]
fn the_clients_that_redis_accepts_are_accepted() {
    let (_permit, servers) = (permit::light(), Servers::start());
    for (name, script) in [
        ("plain", "root trusted; leaf it trusted $PLAIN"),
        ("marked-as-ca", "root trusted; leaf it trusted $CA"),
        ("marked-below-intermediate", "root trusted; leaf mid trusted $CA; leaf it mid $CA"),
        ("v1-below-intermediate", "root trusted; leaf mid trusted $CA; leaf it mid ''"),
        ("self-signed", "root it; cp it.crt trusted.crt"),
        ("key-agreement", "root trusted; leaf it trusted keyUsage=keyAgreement"),
        ("netscape", "root trusted; leaf it trusted nsCertType=client"),
        (
            "renewed-ca",
            "root ca; leaf it ca $PLAIN; cp ca.crt new; expire ca; cat ca.crt new >trusted.crt",
        ),
        ("trustout", "root ca; leaf it ca $PLAIN; openssl x509 -in ca.crt -trustout >trusted.crt"),
        (
            "addtrust",
            "root ca; leaf it ca $PLAIN; openssl x509 -in ca.crt -addtrust clientAuth >trusted.crt",
        ),
        (
            "from-windows",
            r"root ca; leaf it ca $PLAIN
              { printf '\357\273\277'; sed 's/$/\r/' ca.crt; } >trusted.crt",
        ),
        (
            "hashed",
            "root ca; leaf it ca $PLAIN; mkdir trusted; cp ca.crt trusted; openssl rehash trusted",
        ),
    ] {
        assert_eq!(servers.accept(name, script), [true, true], "{name}");
    }
}

#[test]
fn the_clients_that_redis_refuses_are_refused_with_the_cause() {
    let (_permit, servers) = (permit::light(), Servers::start());
    let stray = |name| {
        format!(
            "root ca; root stray; leaf it stray $PLAIN; mkdir trusted; cp ca.crt trusted
             openssl rehash trusted; cp stray.crt trusted/{name}"
        )
    };
    for (name, script, words) in [
        ("old", "root trusted; leaf it trusted $PLAIN; expire trusted", "old/trusted.crt expired"),
        (
            "old-v1",
            "root trusted; leaf it trusted ''; expire trusted",
            "old-v1/trusted.crt expired",
        ),
        (
            "old-root",
            "root ca; expire ca; leaf trusted ca $CA; leaf it trusted $PLAIN",
            "old-root/trusted.crt expired",
        ),
        ("old-leaf", "root trusted; leaf it trusted $CA -days -1", "its certificate has expired"),
        ("disabled", &stray("stray.crt.disabled"), "disabled, which tls-ca-cert-dir ignores"),
        ("unhashed", &stray("stray.crt"), "stray.crt, which tls-ca-cert-dir ignores"),
        ("usage", "root trusted; leaf it trusted keyUsage=keyCertSign", "lacks digitalSignature"),
        (
            "self-signed-server",
            "root it -addext extendedKeyUsage=serverAuth; cp it.crt trusted.crt",
            "lacks clientAuth",
        ),
        ("netscape", "root trusted; leaf it trusted nsCertType=server", "nsCertType"),
        ("by-leaf", "root ca; leaf trusted ca $PLAIN; leaf it trusted $PLAIN", "is not a CA"),
        (
            "by-signer",
            r"root trusted; leaf mid trusted $CA'\nkeyUsage=digitalSignature'; leaf it mid $PLAIN",
            "is not a CA",
        ),
        (
            "long",
            "cp ../ca.crt ../ca.key .; leaf mid ca $CA; leaf it mid $PLAIN",
            "more intermediate CAs",
        ),
        (
            "addreject",
            "root ca; leaf it ca $PLAIN
             openssl x509 -in ca.crt -addreject clientAuth >trusted.crt",
            "not trusted for clientAuth",
        ),
        (
            "impostor",
            "root trusted; leaf it trusted $CA; rm trusted.key; root trusted",
            "a bad signature",
        ),
    ] {
        assert_eq!(servers.accept(name, script), [false, false], "{name}");
        expect_logged(|| servers.node.complaints(), words);
    }
    // An algorithm that only Redis supports is named as the cause.
    let ed448 = "openssl genpkey -algorithm ed448 >trusted.key; root trusted; leaf it trusted ''";
    assert_eq!(servers.accept("ed448", ed448), [false, true]);
    expect_logged(|| servers.node.complaints(), "unsupported signature algorithm; reissue");
}

#[test]
fn the_signature_algorithms_of_openssl_are_verified() {
    let (_permit, servers) = (permit::light(), Servers::start());
    let curve = |name| format!("key trusted {name}");
    let rsa = |bits| format!("openssl genrsa -out trusted.key {bits}");
    let pss = |hash| format!("{hash} -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max");
    for (name, key, options) in [
        ("p256-sha512", curve("prime256v1"), "-sha512"),
        ("p384-sha512", curve("secp384r1"), "-sha512"),
        ("p521-sha256", curve("secp521r1"), "-sha256"),
        ("p521-sha384", curve("secp521r1"), "-sha384"),
        ("p521-sha512", curve("secp521r1"), "-sha512"),
        ("pss-sha256", rsa(2048), &pss("-sha256")),
        ("pss-sha384", rsa(3072), &pss("-sha384")),
        ("pss-sha512", rsa(2048), &pss("-sha512")),
    ] {
        let script = format!("{key}; root trusted; leaf it trusted $PLAIN {options}");
        assert_eq!(servers.accept(name, &script), [true, true], "{name}");
        let script = format!("cp ../{name}/it.* .; {key}; root trusted");
        assert_eq!(servers.accept(&format!("{name}-forged"), &script), [false, false], "{name}");
    }
    for version in ["TLSv1.2", "TLSv1.3"] {
        servers.set(&format!("tls-protocols {version}"));
        let script = "root trusted; key it secp521r1; leaf it trusted $PLAIN";
        assert_eq!(servers.accept(version, script), [true, true], "{version}");
    }
}

#[test]
fn a_server_key_needs_no_public_part() {
    let (_permit, servers) = (permit::light(), Servers::start());
    for (curve, version) in [
        ("prime256v1", "TLSv1.3"),
        ("secp384r1", "TLSv1.3"),
        ("secp521r1", "TLSv1.3"),
        ("secp521r1", "TLSv1.2"),
    ] {
        servers.site.shell(&format!(
            "{FUNCTIONS} key {curve} {curve}; leaf {curve} ca $PLAIN
             openssl ec -in {curve}.key -no_public -out sec1.key
             openssl pkcs8 -topk8 -nocrypt -in sec1.key -out pkcs8.key"
        ));
        for key in ["sec1.key", "pkcs8.key"] {
            let files = format!("tls-cert-file @/{curve}.crt tls-key-file @/{key}");
            servers.set(&format!("{files} tls-protocols {version}"));
            for port in servers.ports {
                assert_eq!(servers.site.cli(port + 1, "ECHO in"), "in", "{curve} {key} {version}");
            }
        }
    }
}
