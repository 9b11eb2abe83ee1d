//! Invariants of certificate parsing, path validation and private key parsing, for arbitrary input.
//!
//! Random bytes are almost never valid DER. Each target therefore also reads its input as a list of edits to valid samples, and
//! needs no corpus. A stub accepts the signatures of edited certificates, so that they reach the checks on the whole chain.

use std::sync::LazyLock;
use std::time::Duration;

use rsa::pkcs1::EncodeRsaPrivateKey;
use rsa::pkcs8::EncodePrivateKey;
use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer, ServerName,
    SignatureVerificationAlgorithm, UnixTime, alg_id,
};

use crate::x509::der::{self, BIT_STRING, INTEGER, OCTET_STRING, OID, SEQUENCE, SET};
use crate::x509::{self, Purpose};
use crate::{Authorities, Certificate, pem, provider};

const HOST: &str = "db.example.com";
/// A time in 2030, in Unix seconds.
const NOW: u32 = 1_900_000_000;

/// Checks certificate parsing and path validation. Returns the verdict on the edited chain.
///
/// # Panics
/// If an invariant is violated.
pub fn chain(input: &[u8]) -> Result<(), CertificateError> {
    parse(&input.into());
    let edited = edit(&CHAIN, input).into_iter().map(CertificateDer::from);
    let mut others: Vec<_> = edited.collect();
    let (root, leaf) = (others.remove(0), others.remove(0));
    let roots = Authorities::of_the_system(vec![root.clone()]);
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.into()));
    let name = ServerName::try_from(HOST).unwrap();
    let verify = |others: &[_], algorithms: &[_]| {
        x509::verify(
            &leaf,
            others,
            &roots,
            Purpose::Server(&name),
            now,
            algorithms,
        )
    };
    let verdict = verify(&others, &[&AnySignature]);
    others.reverse();
    let reversed = verify(&others, &[&AnySignature]);
    assert_eq!(reversed.is_ok(), verdict.is_ok());
    verdict?;

    assert!(others.iter().all(|der| parse(der).is_some()));
    assert!(parse(&leaf).unwrap().is_valid_for(HOST));
    for der in [&leaf, &root] {
        assert!(parse(der).unwrap().validity().contains(&NOW.into()));
    }
    assert!(roots.next_change(now) > Some(now));
    // Without a valid signature, only the trusted certificate itself is accepted.
    assert_eq!(verify(&others, &[]).is_ok(), leaf == root);
    Ok(())
}

/// Parses a certificate, and checks that the handshake would use the same public key as path validation.
fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<Certificate<'a>> {
    let key = x509::public_key(der);
    let certificate = Certificate::parse(der).ok()?;
    assert_eq!(*key.unwrap(), *certificate.spki());
    Some(certificate)
}

/// Checks PEM and private key parsing. Returns the number of keys that loaded.
///
/// # Panics
/// If an invariant is violated.
pub fn key(input: &[u8]) -> usize {
    let mut edited = edit(&KEYS, input);
    edited.retain(|der| !KEYS.contains(der));
    let keys = edited.into_iter().flat_map(PrivateKeyDer::try_from);
    keys.chain(read_pem(input)).filter_map(sign).count()
}

/// Checks that a bundle includes every certificate of a chain, and returns the private key.
fn read_pem(input: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let bundle = pem::bundle(input);
    assert!(pem::chain(input).iter().all(|der| bundle.contains(der)));
    pem::private_key(input).ok()
}

/// Checks that a key's signature matches its public key. Returns `None` if the key cannot be loaded or refuses to sign.
fn sign(der: PrivateKeyDer<'static>) -> Option<()> {
    let provider = provider();
    let key = provider.key_provider.load_private_key(der).ok()?;
    let algorithms = provider.signature_verification_algorithms;
    let signer = key.choose_scheme(&algorithms.supported_schemes()).unwrap();
    let signature = signer.sign(b"message").ok()?;
    let (_, matching) = algorithms
        .mapping
        .iter()
        .find(|it| it.0 == signer.scheme())
        .unwrap();
    let public = key.public_key().unwrap();
    x509::verify_signature(&public, matching.iter().copied(), b"message", &signature).unwrap();
    Some(())
}

/// A stub for Ed25519 that accepts every signature.
#[derive(Debug)]
struct AnySignature;

impl SignatureVerificationAlgorithm for AnySignature {
    fn verify_signature(&self, _: &[u8], _: &[u8], _: &[u8]) -> Result<(), InvalidSignature> {
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ED25519
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ED25519
    }
}

/// Applies edits of five bytes each: the sample's index, a two-byte offset, an operation and its operand.
fn edit(samples: &[Vec<u8>], edits: &[u8]) -> Vec<Vec<u8>> {
    let mut samples = samples.to_vec();
    for &[index, high, low, operation, byte] in edits.as_chunks().0 {
        let index = usize::from(index) % samples.len();
        let der = &mut samples[index];
        let offset = usize::from(u16::from_be_bytes([high, low]));
        match (offset.checked_rem(der.len()), operation % 4) {
            (None, _) => {}
            (Some(at), 0) => *der = splice(der, at, &[]),
            (Some(at), 1) => *der = splice(der, at, &[der[at], byte]),
            (Some(at), _) => der[at] ^= byte,
        }
    }
    samples
}

/// Replaces the byte at `at`, or the whole element that starts there, and corrects the lengths of the enclosing elements.
fn splice(der: &[u8], at: usize, new: &[u8]) -> Vec<u8> {
    let (mut rest, mut start) = (der, 0);
    while let Some((tag, contents)) = der::next(&mut rest) {
        let end = der.len() - rest.len();
        let body = end - contents.len()..end;
        if at == start {
            return [&der[..start], new, rest].concat();
        } else if body.contains(&at) {
            let contents = splice(contents, at - body.start, new);
            return [&der[..start], &element(tag, &[&contents]), rest].concat();
        }
        start = end;
    }
    [&der[..at], new, &der[at + 1..]].concat()
}

fn element(tag: u8, contents: &[&[u8]]) -> Vec<u8> {
    let contents = contents.concat();
    let header = match (contents.len() as u16).to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [header, contents].concat()
}

fn sequence(contents: &[&[u8]]) -> Vec<u8> {
    element(SEQUENCE, contents)
}

/// Private keys: Ed25519, P-256 and RSA in PKCS #8, then P-384 in SEC 1 and RSA in PKCS #1.
static KEYS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let [v0, v1] = [0, 1].map(|version| element(INTEGER, &[&[version]]));
    let octets = |bytes: &[u8]| element(OCTET_STRING, &[bytes]);
    let pkcs8 = |id: &[u8], key: &[u8]| sequence(&[&v0, &sequence(&[id]), &octets(key)]);
    let p384 = element(0xa0, &[&element(OID, &[b"\x2b\x81\x04\x00\x22"])]);
    // Two primes of 512 bits: 63 equal bytes, and a last byte.
    let [p, q] = [(0xc7, 0x1f), (0xcf, 0x79)].map(|(fill, last)| {
        rsa::BoxedUint::from_be_slice_vartime(&[&[fill; 63][..], &[last]].concat())
    });
    let rsa = rsa::PrivateKey::from_p_q(p, q, 65537_u32.into()).unwrap();
    vec![
        pkcs8(&alg_id::ED25519, &octets(&[1; 32])),
        pkcs8(&alg_id::ECDSA_P256, &sequence(&[&v1, &octets(&[1; 32])])),
        rsa.to_pkcs8_der().unwrap().as_bytes().to_vec(),
        sequence(&[&v1, &octets(&[1; 48]), &p384]),
        rsa.to_pkcs1_der().unwrap().as_bytes().to_vec(),
    ]
});

/// A root, a leaf, the intermediate between them, and another intermediate with the same name but the wrong key.
static CHAIN: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let [ed25519, p256, rsa] = [0, 1, 2].map(|index| {
        let der = KEYS[index].clone().try_into().unwrap();
        let key = provider().key_provider.load_private_key(der).unwrap();
        key.public_key().unwrap().to_vec()
    });
    // The critical extension 2.5.29.`id`.
    let extension = |id, value: &[u8]| {
        let id = element(OID, &[&[0x55, 0x1d, id]]);
        sequence(&[&id, b"\x01\x01\xff", &element(OCTET_STRING, &[value])])
    };
    let subtree = |tag, name: &[u8]| sequence(&[&element(tag, &[name])]);
    let domains = [0x81, 0x82, 0x86].map(|tag| subtree(tag, b"example.com"));
    let network = subtree(0x87, &[10, 0, 0, 0, 255, 0, 0, 0]);
    let constraints = sequence(&[
        &element(0xa0, &[&domains.concat(), &network]),
        &element(0xa1, &[&subtree(0x82, b"a.web.example.com")]),
    ]);
    let names = sequence(&[
        &element(0x81, &[b"a@example.com"]),
        &element(0x82, &[b"*.example.com"]),
        &element(0x86, &[b"spiffe://u@example.com:1/a"]),
        &element(0x87, &[&[10, 0, 0, 1]]),
    ]);
    let [policy, mapped] = [1, 2].map(|n| element(OID, &[&[0x2a, n]]));
    let ca = extension(19, b"\x30\x06\x01\x01\xff\x02\x01\x01"); // CA:TRUE, pathlen:1
    let root = [ca.clone(), extension(30, &constraints)];
    let intermediate = [
        ca.clone(),
        extension(15, b"\x03\x02\x02\x04"), // keyCertSign
        extension(32, &sequence(&[&sequence(&[&policy])])),
        extension(33, &sequence(&[&sequence(&[&policy, &mapped])])),
        extension(36, b"\x30\x03\x80\x01\x00"), // requireExplicitPolicy:0
        extension(54, b"\x02\x01\x00"),         // inhibitAnyPolicy:0
    ];
    let leaf = [
        extension(17, &names),
        extension(32, &sequence(&[&sequence(&[&mapped])])),
        extension(37, b"\x30\x0a\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01"), // serverAuth
    ];
    vec![
        certificate(b"c0", b"c0", &ed25519, &root),
        certificate(b"c2", b"c1", &p256, &leaf),
        certificate(b"c1", b"c0", &ed25519, &intermediate),
        certificate(b"c1", b"c0", &rsa, &[ca]),
    ]
});

/// Encodes a certificate with an empty Ed25519 signature.
fn certificate(subject: &[u8], issuer: &[u8], key: &[u8], extensions: &[Vec<u8>]) -> Vec<u8> {
    let name = |text| {
        let common_name = sequence(&[b"\x06\x03\x55\x04\x03", &element(0x0c, &[text])]);
        sequence(&[&element(SET, &[&common_name])])
    };
    let algorithm = sequence(&[&alg_id::ED25519]);
    let not_before = element(0x17, &[b"290101000000Z"]);
    let not_after = element(0x18, &[b"20500101000000Z"]);
    let signed = sequence(&[
        &element(0xa0, &[&element(INTEGER, &[&[2]])]),
        &element(INTEGER, &[&[1]]),
        &algorithm,
        &name(issuer),
        &sequence(&[&not_before, &not_after]),
        &name(subject),
        key,
        &element(0xa3, &[&sequence(&[&extensions.concat()])]),
    ]);
    sequence(&[&signed, &algorithm, &element(BIT_STRING, &[&[0]])])
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::inputs;

    use super::*;

    /// Yields edits that flip one bit in every `step`th byte of the samples, then `count` mutations of those edits.
    fn edits(samples: &[Vec<u8>], step: usize, count: usize) -> impl Iterator<Item = Vec<u8>> {
        let mut flips = Vec::new();
        for (index, der) in (0..).zip(samples) {
            let offsets = (0..der.len() as u16).step_by(step).map(u16::to_be_bytes);
            flips.extend(offsets.map(|[high, low]| [index, high, low, 2, 1]));
        }
        let flips: Vec<_> = flips.iter().map(|edit| &edit[..]).collect();
        inputs(&flips, count).filter(|input| input.len() >= 5)
    }

    #[test]
    fn mutated_chains_keep_the_invariants_and_get_past_the_signature_check() {
        assert_eq!(chain(&[]), Ok(()));
        let verdicts = edits(&CHAIN, 1, 1000).map(|input| format!("{:?}", chain(&input)));
        let verdicts: String = verdicts.collect();
        for expected in [
            "Ok(())",
            "malformed certificate",
            "may not sign",
            "path length",
            "CaExpiredOrNotYetValid",
            "extended key usage",
            "name constraints",
            "policy constraints",
            "NotValidForName",
        ] {
            assert!(verdicts.contains(expected), "no verdict has {expected:?}");
        }
    }

    #[test]
    fn mutated_keys_keep_the_invariants() {
        for der in KEYS.iter() {
            sign(der.clone().try_into().unwrap()).unwrap();
        }
        let loaded: usize = edits(&KEYS, 7, 200).map(|input| key(&input)).sum();
        assert!(loaded > 10, "only {loaded} keys loaded");
    }

    #[test]
    fn mutated_pem_keeps_the_invariants() {
        // An Ed25519 key whose seed is zero.
        let body = format!("Comment: a\n\nMC4CAQAwBQYDK2VwBCIEI{}", "A".repeat(43));
        let blocks = ["PRIVATE KEY", "CERTIFICATE", "X509 CERTIFICATE"]
            .map(|label| format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"));
        let samples = blocks.each_ref().map(String::as_bytes);
        let keys = inputs(&samples, 2000).filter_map(|input| read_pem(&input));
        let loaded = keys.filter_map(sign).count();
        assert!(loaded > 10, "only {loaded} keys loaded");
    }
}
