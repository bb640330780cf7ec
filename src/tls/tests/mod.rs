use std::fs;
use std::io::IoSlice;
use std::sync::atomic::{AtomicU32, Ordering};

use rcgen::ExtendedKeyUsagePurpose as Purpose;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SanType, date_time_ymd,
};

use super::*;

mod trust;

/// A CA with a directory for its files.
struct Authority {
    folder: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

fn next_number() -> u32 {
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    NUMBER.fetch_add(1, Ordering::Relaxed)
}

impl Authority {
    fn new() -> Self {
        Self::with(|_| ())
    }

    fn with(change: fn(&mut CertificateParams)) -> Self {
        let name = format!("mayfly-tls-{}-{}", std::process::id(), next_number());
        let folder = std::env::temp_dir().join(&name);
        fs::create_dir_all(&folder).unwrap();
        let mut own = CertificateParams::default();
        own.distinguished_name.push(DnType::CommonName, name);
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut own);
        let issuer = CertifiedIssuer::self_signed(own, KeyPair::generate().unwrap()).unwrap();
        Self { folder, issuer }
    }

    fn file(&self, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.folder.join(next_number().to_string());
        fs::write(&path, content).unwrap();
        path
    }

    fn issue(&self, change: fn(&mut CertificateParams)) -> Identity {
        let mut certificate = CertificateParams::new(["node.example".to_owned()]).unwrap();
        change(&mut certificate);
        let key = KeyPair::generate().unwrap();
        let certificate = self.file(certificate.signed_by(&key, &self.issuer).unwrap().pem());
        Identity { certificate, key: self.file(key.serialize_pem()), password: String::new() }
    }

    fn node(&self) -> Options {
        let (identity, authority_file) =
            (Some(self.issue(|_| ())), Some(self.file(self.issuer.pem())));
        Options { port: 1, cluster: true, identity, authority_file, ..Options::default() }
    }
}

impl Drop for Authority {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.folder).unwrap();
    }
}

fn load(options: Options) -> Keys {
    Keys::load(options).unwrap()
}

fn with_secret(secret: &str) -> Keys {
    load(Options { secret: secret.to_owned(), ..Options::default() })
}

/// A client that trusts any server, so that only the server's decision matters.
fn client(identity: Option<Identity>) -> Dialler {
    let (cert, key) = identity.map(|it| (it.certificate, it.key)).unzip();
    Dialler::load(&ClientOptions { cert, key, insecure: true, ..ClientOptions::default() }).unwrap()
}

/// Transfers one side's records to the other, a few bytes at a time. Returns the plaintext.
fn carry(from: &mut Session, to: &mut Session) -> Result<Vec<u8>, String> {
    let (mut records, mut plain) = (Vec::new(), Vec::new());
    from.take_records(&mut records);
    for piece in records.chunks(7) {
        to.receive(piece, &mut plain).map_err(|refusal| refusal.to_string())?;
    }
    Ok(plain)
}

/// Runs a handshake and one request. Returns the server session, or the first rejection by either
/// side.
fn shake(dialler: &Dialler, keys: &Keys, port: Port) -> Result<Session, String> {
    shake_at(dialler.session("127.0.0.1"), keys.gate(port))
}

fn shake_at(mut caller: Session, gate: Gate) -> Result<Session, String> {
    let mut called = Session::accepting(gate);
    for _ in 0..2 {
        carry(&mut caller, &mut called)?;
        carry(&mut called, &mut caller)?;
    }
    caller.seal(&[IoSlice::new(b"PI"), IoSlice::new(b"NG")]);
    assert_eq!(carry(&mut caller, &mut called)?, b"PING");
    Ok(called)
}

#[track_caller]
fn assert_refused<T>(result: Result<T, impl ToString>, words: &str) {
    let text = result.err().expect("a refusal").to_string();
    assert!(text.contains(words), "{text}");
}

#[test]
fn only_a_valid_certificate_from_the_ca_is_accepted() {
    let (ours, other) = (Authority::new(), Authority::new());
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        let keys = load(Options { protocols: protocols.to_owned(), ..ours.node() });
        assert!(!shake(&client(Some(ours.issue(|_| ()))), &keys, Port::Tls).unwrap().is_node());
        for (identity, words) in [
            (None, "presented no certificate"),
            (Some(other.issue(|_| ())), "unknown authority"),
            (Some(ours.issue(|it| it.not_after = date_time_ymd(2001, 1, 1))), "has expired"),
            (Some(ours.issue(|it| it.not_before = date_time_ymd(3001, 1, 1))), "not valid yet"),
        ] {
            assert_refused(shake(&client(identity.clone()), &keys, Port::Tls), words);
            assert_refused(shake(&client(identity).of_node(), &keys, Port::Cluster), words);
        }
    }
    let optional = load(Options { client_auth: ClientAuth::Optional, ..ours.node() });
    assert!(shake(&client(None), &optional, Port::Tls).is_ok());
    assert_refused(
        shake(&client(None).of_node(), &optional, Port::Tls),
        "presented no certificate",
    );
    assert_refused(shake(&client(Some(other.issue(|_| ()))), &optional, Port::Tls), "unknown");
}

#[test]
fn a_certificate_without_its_key_is_of_no_use() {
    let ours = Authority::new();
    let [copied, own] =
        [(); 2].map(|()| files::Files::new().identity(&ours.issue(|_| ())).unwrap());
    let forged = rustls::sign::CertifiedKey::new(copied.cert.clone(), own.key.clone());
    for version in rustls::ALL_VERSIONS {
        let builder = rustls::ClientConfig::builder_with_provider(provider().into());
        let builder = builder.with_protocol_versions(&[version]).unwrap();
        let caller =
            Dialler::new(builder, verify::Verifier::Anybody.into(), Some(forged.clone().into()));
        assert_refused(shake(&caller, &load(ours.node()), Port::Tls), "a bad signature");
    }
}

#[test]
fn a_node_needs_a_certificate_for_servers_with_the_name_of_the_cluster() {
    let ours = Authority::new();
    let keys = load(Options { cluster_name: "node.example".to_owned(), ..ours.node() });
    for port in [Port::Plain, Port::Tls, Port::Cluster] {
        assert!(shake(keys.for_nodes().unwrap(), &keys, port).unwrap().is_node());
    }
    let of_client =
        client(Some(ours.issue(|it| it.extended_key_usages = vec![Purpose::ClientAuth])));
    assert_refused(shake(&of_client, &keys, Port::Cluster), "did not authenticate");
    assert_refused(shake(&of_client, &keys, Port::Plain), "TLS on a plaintext port");
    assert_refused(shake(&of_client.of_node(), &keys, Port::Cluster), "lacks serverAuth");
    let identity = Some(ours.issue(|it| it.subject_alt_names.clear()));
    let nameless = load(Options { identity, ..ours.node() });
    assert_refused(shake(nameless.for_nodes().unwrap(), &keys, Port::Cluster), "a different name");
    assert_refused(shake(keys.for_nodes().unwrap(), &nameless, Port::Cluster), "a different name");
    assert!(shake(keys.for_migration().unwrap(), &keys, Port::Tls).is_ok());
    let strict = load(Options { verifies_names: true, ..ours.node() });
    assert_refused(shake(strict.for_migration().unwrap(), &keys, Port::Tls), "a different name");
}

#[test]
fn a_reload_revokes_and_a_broken_one_changes_nothing() {
    let (ours, locks) = (Authority::new(), SharedKeys::default());
    locks.replace(load(ours.node()));
    let file = locks.keys().options.authority_file.clone().unwrap();
    let caller = client(Some(ours.issue(|it| it.serial_number = Some(7.into()))));
    let link = shake(&caller.clone().of_node(), &locks.keys(), Port::Cluster).unwrap();
    assert!(!locks.reload().unwrap());
    fs::write(&file, "").unwrap();
    assert_refused(locks.reload(), "no PEM certificate");
    assert!(locks.keys().keeps_link(Some(&link)) && !locks.keys().keeps_link(None));
    let then = date_time_ymd(2001, 1, 1);
    let list = CertificateRevocationListParams {
        this_update: then,
        next_update: date_time_ymd(3001, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: 7.into(),
            revocation_time: then,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&ours.issuer).unwrap().pem().unwrap();
    fs::write(&file, ours.issuer.pem() + &list).unwrap();
    assert!(locks.reload().unwrap());
    assert_refused(shake(&caller, &locks.keys(), Port::Tls), "is revoked");
    assert!(!locks.keys().keeps_link(Some(&link)));
    let marked_as_ca = ours.issue(|it| {
        (it.serial_number, it.is_ca) = (Some(7.into()), IsCa::Ca(BasicConstraints::Unconstrained));
    });
    assert_refused(shake(&client(Some(marked_as_ca)), &locks.keys(), Port::Tls), "is revoked");
    assert!(shake(&client(Some(ours.issue(|_| ()))), &locks.keys(), Port::Tls).is_ok());
}

#[test]
fn each_step_of_a_rotation_talks_to_the_next_and_the_first_not_to_the_last() {
    let steps = ["A", "A B", "B A", "B"].map(|step| {
        with_secret(&step.replace('A', "the-former-secret").replace('B', "the-present-secret"))
    });
    for (from, caller) in steps.iter().enumerate() {
        for (to, called) in steps.iter().enumerate() {
            let shaken = shake(caller.for_nodes().unwrap(), called, Port::Cluster);
            match from.abs_diff(to) {
                0 | 1 => assert!(shaken.unwrap().is_node()),
                _ => assert_refused(shaken, "a different cluster-secret"),
            }
        }
    }
    assert_refused(shake(steps[0].for_nodes().unwrap(), &Keys::default(), Port::Plain), "neither");
}

#[test]
fn the_key_of_a_secret_never_changes() {
    let (identity, _) = secret::derive("0123456789abcdef").unwrap();
    let key = identity.key.public_key().unwrap();
    let digits: String = key[12..].iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(digits, "161abc9bf0b82c74beb2516fafec83db5ab463c7cdcea4b0593d3cce02f94c58");
}

#[test]
fn a_certificate_names_its_user() {
    let ours = Authority::new();
    let caller = client(Some(ours.issue(|it| {
        it.distinguished_name.push(DnType::OrganizationName, "shop");
        it.distinguished_name.push(DnType::CommonName, "till");
        it.subject_alt_names.push(SanType::URI("spiffe://shop/till".try_into().unwrap()));
    })));
    let session = shake(&caller, &load(ours.node()), Port::Tls).unwrap();
    assert_eq!(session.names(UserField::CommonName), [b"till"]);
    assert_eq!(session.names(UserField::Uri), [b"spiffe://shop/till"]);
}

#[test]
fn files_are_read_as_people_save_them() {
    let forms: [fn(&str) -> Vec<u8>; 4] = [
        |text| text.trim_end().into(),
        |text| text.replace('\n', "\r").into(),
        |text| format!("\u{feff}{}\r\n", text.replace('\n', " \r\n")).into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];
    let (ours, other) = (Authority::new(), with_secret("the-present-secret"));
    for form in forms {
        let options =
            Options { secret_file: Some(ours.file("the-present-secret\n")), ..ours.node() };
        let Options { identity, authority_file, secret_file, .. } = options.clone();
        let Identity { certificate, key, .. } = identity.unwrap();
        for path in [certificate, key, authority_file.unwrap(), secret_file.unwrap()] {
            fs::write(&path, form(&fs::read_to_string(&path).unwrap())).unwrap();
        }
        let keys = load(options);
        assert!(shake(other.for_nodes().unwrap(), &keys, Port::Cluster).is_ok());
        assert!(shake(keys.for_migration().unwrap(), &keys, Port::Tls).is_ok());
    }
}

#[test]
fn invalid_settings_get_a_clear_error() {
    let ours = Authority::new();
    let mixed = Identity { key: ours.issue(|_| ()).key, ..ours.issue(|_| ()) };
    let expired = ours.issue(|it| it.not_after = date_time_ymd(2001, 1, 1));
    for (options, words) in [
        (Options { identity: Some(mixed), ..ours.node() }, "does not match the certificate"),
        (Options { identity: Some(expired), ..ours.node() }, "has expired"),
        (Options { authority_file: None, ..ours.node() }, "Either tls-ca-cert-file or"),
        (Options { authority_file: Some("/dev/zero".into()), ..ours.node() }, "is longer than"),
        (Options { protocols: "TLSv1.1".into(), ..ours.node() }, "must name TLSv1.2"),
        (Options { suites: "NULL".into(), ..ours.node() }, "TLS_AES_128_GCM_SHA256"),
        (Options { secret: "short".into(), ..ours.node() }, "at least 16 characters"),
        (Options { secret_file: Some(ours.file("\n")), ..ours.node() }, "at least 16 characters"),
    ] {
        assert_refused(Keys::load(options), words);
    }
}
