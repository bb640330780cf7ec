//! Parses the certificate fields that the verification library does not expose. Nothing here
//! decides whether a certificate is trusted.
//!
//! The `der` crate splits the elements. The typed decoders of `x509-cert` would refuse certificates
//! that OpenSSL accepts: those with a date before 1970, a long serial number, a path length above
//! 255, or a UUID as an object identifier. They also drop the original bytes, which are signed.

use std::net::IpAddr;
use std::time::Duration;

use pkcs8::der::asn1::{AnyRef, BitStringRef, GeneralizedTime, UtcTime};
use pkcs8::der::{DateTime, Decode, Encode, Reader, SliceReader, Tag};
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};

/// The version field of a version 3 certificate. Version 1 certificates lack the field.
const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];

const EXTENSIONS_TAG: u8 = 0xa3;

// The DER encodings of object identifiers.
const COMMON_NAME: &[u8] = &[6, 3, 0x55, 4, 3];
const KEY_USAGE: &[u8] = &[6, 3, 0x55, 0x1d, 15];
const ALTERNATIVE_NAMES: &[u8] = &[6, 3, 0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 0x1d, 19];
const EXTENDED_KEY_USAGE: &[u8] = &[6, 3, 0x55, 0x1d, 37];
const KEY_IDENTIFIER: &[u8] = &[6, 3, 0x55, 0x1d, 14];
const NETSCAPE_TYPE: &[u8] = &[6, 9, 0x60, 0x86, 0x48, 1, 0x86, 0xf8, 0x42, 1, 1];
const ANY_PURPOSE: &[u8] = &[6, 4, 0x55, 0x1d, 37, 0];
const SERVER_AUTH: &[u8] = &[6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u8] = &[6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 2];

// The bits of the key usage.
const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_ENCIPHERMENT: u8 = 0x20;
const KEY_AGREEMENT: u8 = 0x08;
const KEY_CERT_SIGN: u8 = 0x04;

/// The field of a client's certificate that names its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserField {
    CommonName,
    Uri,
}

/// The side of a handshake that a certificate is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Purpose {
    #[error("clientAuth")]
    Client,
    #[error("serverAuth")]
    Server,
}

impl Purpose {
    fn identifier(self) -> &'static [u8] {
        match self {
            Self::Client => CLIENT_AUTH,
            Self::Server => SERVER_AUTH,
        }
    }
}

pub(super) struct Certificate<'a> {
    bytes: &'a [u8],
    is_first_version: bool,
    /// The part that the signature covers.
    pub(crate) signed: &'a [u8],
    pub(crate) algorithm: &'a [u8],
    pub(crate) signature: &'a [u8],
    pub(crate) serial: &'a [u8],
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    /// The whole SubjectPublicKeyInfo.
    pub(crate) public_key: &'a [u8],
    pub(crate) not_before: UnixTime,
    pub(crate) not_after: UnixTime,
    /// The identifier and value of each extension.
    extensions: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, CertificateError> {
        Self::read(bytes).ok_or(CertificateError::BadEncoding)
    }

    fn read(bytes: &'a [u8]) -> Option<Self> {
        let [signed, algorithm, signature] = parts(bytes)?[..] else { return None };
        let fields = parts(signed)?;
        let is_first_version = !fields.first()?.starts_with(&VERSION_3[..1]);
        let [serial, _algorithm, issuer, validity, subject, public_key, ref rest @ ..] =
            fields[usize::from(!is_first_version)..]
        else {
            return None;
        };
        let [not_before, not_after] = parts(validity)?[..] else { return None };
        let extensions = match rest.iter().find(|field| field.starts_with(&[EXTENSIONS_TAG])) {
            Some(field) => parts(value(field)?)?,
            None => Vec::new(),
        };
        let extensions = extensions.into_iter().map(|extension| match parts(extension)?[..] {
            [identifier, .., content] => Some((identifier, value(content)?)),
            _ => None,
        });
        Some(Self {
            bytes,
            is_first_version: is_first_version && rest.is_empty(),
            signed,
            algorithm: value(algorithm)?,
            signature: BitStringRef::from_der(signature).ok()?.as_bytes()?,
            serial: value(serial)?,
            issuer,
            subject,
            public_key,
            not_before: time(not_before)?,
            not_after: time(not_after)?,
            extensions: extensions.collect::<Option<_>>()?,
        })
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.issuer == self.subject
    }

    pub(crate) fn common_name(&self) -> Option<&'a [u8]> {
        let mut attributes = parts(self.subject)?.into_iter().filter_map(parts).flatten();
        attributes.find_map(|attribute| match parts(attribute)?[..] {
            [COMMON_NAME, name] => value(name),
            _ => None,
        })
    }

    /// The host names and IP addresses among the subject alternative names.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let names = self.extension(ALTERNATIVE_NAMES).and_then(parts).unwrap_or_default();
        let host = |name: &[u8]| match (name.first()?, value(name)?) {
            (0x82, name) => String::from_utf8(name.to_vec()).ok(),
            (0x87, &[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
            (0x87, address) => Some(IpAddr::from(<[u8; 16]>::try_from(address).ok()?).to_string()),
            _ => None,
        };
        names.into_iter().filter_map(host).collect()
    }

    pub(crate) fn key_identifier(&self) -> Option<&'a [u8]> {
        value(self.extension(KEY_IDENTIFIER)?)
    }

    /// Whether the key usage suits a handshake. These are OpenSSL's rules.
    pub(crate) fn has_key_usage_for(&self, purpose: Purpose) -> bool {
        let extra = if purpose == Purpose::Server { KEY_ENCIPHERMENT } else { 0 };
        self.allows_any(KEY_USAGE, DIGITAL_SIGNATURE | KEY_AGREEMENT | extra)
    }

    pub(crate) fn has_extended_key_usage_for(&self, purpose: Purpose) -> bool {
        let lists = |all| parts(all).is_some_and(|all| all.contains(&purpose.identifier()));
        self.extension(EXTENDED_KEY_USAGE).is_none_or(lists)
    }

    /// Checks `nsCertType`, which the script that comes with Redis still sets.
    pub(crate) fn has_netscape_type_for(&self, purpose: Purpose) -> bool {
        self.allows_any(NETSCAPE_TYPE, if purpose == Purpose::Client { 0x80 } else { 0x40 })
    }

    /// Whether it may sign certificates. As in OpenSSL, an old root needs no basic constraints.
    pub(crate) fn is_authority(&self) -> bool {
        let is_marked = match self.extension(BASIC_CONSTRAINTS) {
            Some(_) => self.authority_flag().is_some(),
            None if self.is_first_version => self.is_self_issued(),
            None => self.extension(KEY_USAGE).is_some(),
        };
        is_marked && self.allows_any(KEY_USAGE, KEY_CERT_SIGN)
    }

    /// How many intermediate CAs may follow this one.
    pub(crate) fn path_length(&self) -> Option<usize> {
        let constraints = parts(self.extension(BASIC_CONSTRAINTS)?)?;
        u8::from_der(constraints.last()?).ok().map(usize::from)
    }

    /// For a version 1 or `CA:TRUE` certificate, a copy in version 3 with `CA:FALSE`. The copy has
    /// the original's signature, which does not match it.
    pub(crate) fn as_end_entity(&self) -> Option<CertificateDer<'static>> {
        if let Some(flag) = self.authority_flag() {
            let mut copy = self.bytes.to_vec();
            copy[self.bytes.element_offset(flag)?] = 0;
            return Some(copy.into());
        }
        let rest = parts(self.bytes).filter(|_| self.is_first_version)?;
        let signed = sequence(&[&VERSION_3, value(self.signed)?])?;
        sequence(&[&signed, rest[1], rest[2]]).map(CertificateDer::from)
    }

    /// The byte that says `CA:TRUE`.
    fn authority_flag(&self) -> Option<&'a u8> {
        match *parts(self.extension(BASIC_CONSTRAINTS)?)?.first()? {
            [1, 1, flag @ 0xff] => Some(flag),
            _ => None,
        }
    }

    fn extension(&self, identifier: &[u8]) -> Option<&'a [u8]> {
        self.extensions.iter().find(|(it, _)| *it == identifier).map(|(_, content)| *content)
    }

    /// Whether this bit string extension is absent, or has one of `bits` in its first byte.
    fn allows_any(&self, identifier: &[u8], bits: u8) -> bool {
        let has = |content| matches!(value(content), Some([_unused, set, ..]) if set & bits != 0);
        self.extension(identifier).is_none_or(has)
    }
}

/// Splits the content of a `TRUSTED CERTIFICATE` into the certificate and OpenSSL's trust settings.
pub(super) fn split_trusted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    bytes.split_at_checked(SliceReader::new(bytes).ok()?.tlv_bytes().ok()?.len())
}

/// Whether the settings of `openssl x509 -addtrust` and `-addreject`, if any, allow a purpose.
pub(super) fn is_trusted_for(settings: &[u8], purpose: Purpose) -> bool {
    let Some(lists) = parts(settings) else { return settings.is_empty() };
    let names_it = |tag: u8| {
        let list = parts(lists.iter().find(|list| list.starts_with(&[tag]))?)?;
        Some(list.contains(&purpose.identifier()) || list.contains(&ANY_PURPOSE))
    };
    let (trusted, rejected) = (names_it(0x30), names_it(0xa0));
    trusted != Some(false) && rejected != Some(true)
}

/// The names that a certificate has in this field.
pub fn names(certificate: &CertificateDer<'_>, field: UserField) -> Vec<Vec<u8>> {
    let names = match field {
        UserField::CommonName => Certificate::read(certificate)
            .and_then(|certificate| Some(vec![certificate.common_name()?.to_vec()])),
        UserField::Uri => webpki::EndEntityCert::try_from(certificate)
            .ok()
            .map(|certificate| certificate.valid_uri_names().map(Vec::from).collect()),
    };
    names.unwrap_or_default()
}

/// Formats Unix seconds as in `2031-05-04T12:00:00Z`.
pub(super) fn date(seconds: u64) -> String {
    let date = DateTime::from_unix_duration(Duration::from_secs(seconds));
    date.unwrap_or(DateTime::INFINITY).to_string()
}

/// The content of an element, without its tag and length.
fn value(element: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(element).ok().map(AnyRef::value)
}

/// The elements of a sequence or set, each with its tag and length.
fn parts(element: &[u8]) -> Option<Vec<&[u8]>> {
    let mut reader = SliceReader::new(value(element)?).ok()?;
    std::iter::from_fn(|| (!reader.is_finished()).then(|| reader.tlv_bytes().ok())).collect()
}

fn sequence(parts: &[&[u8]]) -> Option<Vec<u8>> {
    AnyRef::new(Tag::Sequence, &parts.concat()).ok()?.to_der().ok()
}

/// A time before 1970 is read as 1970.
fn time(element: &[u8]) -> Option<UnixTime> {
    let since_1970 = match element {
        [0x17, _, b'5' | b'6', ..] => Duration::ZERO,
        [0x17, ..] => UtcTime::from_der(element).ok()?.to_unix_duration(),
        [0x18, _, text @ ..] if text < &b"1970"[..] => Duration::ZERO,
        _ => GeneralizedTime::from_der(element).ok()?.to_unix_duration(),
    };
    Some(UnixTime::since_unix_epoch(since_1970))
}
