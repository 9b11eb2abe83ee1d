//! Key types, signature algorithms and the encodings of private keys.

use std::sync::Arc;

use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, Connection, Error, ServerConfig, ServerConnection,
};

use super::{CA, Chain, HOST, LEAF};
use crate::{Authorities, Trusted, describe, pem, provider, shown};

const P256: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-384";
const P521: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-521";
const RSA_1024: &str = "-newkey rsa:1024";
const RSA_2048: &str = "-newkey rsa:2048";
const PSS: &str = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest";

/// Runs mutually authenticated handshakes in both TLS versions. Each side presents `identity` and trusts the root of `chain`.
fn handshakes(chain: &Chain, identity: &Arc<SingleCertAndKey>) -> [Result<(), Error>; 2] {
    let provider = Arc::new(provider());
    let roots = Authorities::of(vec![chain.certificate(0)]).unwrap();
    [&TLS12, &TLS13].map(|version| {
        let servers = Trusted::servers(roots.clone(), provider.clone()).unwrap();
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[version])?
            .dangerous()
            .with_custom_certificate_verifier(servers)
            .with_client_cert_resolver(identity.clone());
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[version])?
            .with_client_cert_verifier(Trusted::clients(roots.clone(), provider.clone()).unwrap())
            .with_cert_resolver(identity.clone());
        let client = ClientConnection::new(Arc::new(client), HOST.try_into().unwrap())?;
        let server = ServerConnection::new(Arc::new(server))?;
        let (mut sender, mut receiver) = (Connection::from(client), Connection::from(server));
        while sender.is_handshaking() || receiver.is_handshaking() {
            let mut bytes = Vec::new();
            while sender.wants_write() {
                sender.write_tls(&mut bytes).unwrap();
            }
            let mut unread = &bytes[..];
            while !unread.is_empty() {
                receiver.read_tls(&mut unread).unwrap();
                receiver.process_new_packets()?;
            }
            std::mem::swap(&mut sender, &mut receiver);
        }
        Ok(())
    })
}

/// Loads the root of `chain` with the private key in `text`.
fn load(chain: &Chain, text: &str) -> Result<Arc<SingleCertAndKey>, String> {
    let key = pem::private_key(text.as_bytes())?;
    shown(vec![chain.certificate(0)], key, &provider()).map_err(|error| describe(&error))
}

#[test]
#[ignore = "needs openssl"]
fn every_key_type_of_go_authenticates_both_sides_and_only_with_the_right_key() {
    let small_exponent = format!("{RSA_2048} -pkeyopt rsa_keygen_pubexp:3");
    for key in [
        P256,
        P384,
        P521,
        "-newkey ed25519",
        RSA_1024,
        RSA_2048,
        &small_exponent,
    ] {
        let [chain, other] = [(); 2].map(|()| Chain::new(&[format!("{LEAF} {key}")]));
        let identity = load(&chain, &chain.read("0.key")).unwrap();
        assert_eq!(handshakes(&chain, &identity), [Ok(()), Ok(())], "{key}");

        let wrong = other.read("0.key");
        assert!(load(&chain, &wrong).unwrap_err().contains("does not match"));
        let wrong = pem::private_key(wrong.as_bytes()).unwrap();
        let wrong = provider().key_provider.load_private_key(wrong).unwrap();
        let impostor = CertifiedKey::new(vec![chain.certificate(0)], wrong);
        for outcome in handshakes(&chain, &Arc::new(impostor.into())) {
            assert_eq!(describe(&outcome.unwrap_err()), "BadSignature", "{key}");
        }
    }
}

#[test]
#[ignore = "needs openssl"]
fn every_signature_algorithm_of_go_is_verified() {
    let all = ["-sha256", "-sha384", "-sha512"];
    for (key, padding, hashes) in [
        (P256, "", &all[..]),
        (P384, "", &all),
        (P521, "", &all),
        ("-newkey ed25519", "", &[""]),
        (RSA_1024, "", &all),
        (RSA_1024, PSS, &all[..2]),
        (RSA_2048, "", &all),
        (RSA_2048, PSS, &all),
    ] {
        let chain = Chain::new(&[&format!("{CA} {key}"), LEAF]);
        for hash in hashes {
            chain.issue(1, &format!("{LEAF} {padding} {hash}"));
            let mut peer = chain.peer();
            peer.expect("", (key, padding, hash));
            let mut forged = peer.presented[0].to_vec();
            *forged.last_mut().unwrap() ^= 1;
            peer.presented[0] = forged.into();
            peer.expect("unknown authority", (key, padding, hash));
        }
    }
}

#[test]
#[ignore = "needs openssl"]
fn signature_algorithms_that_go_rejects_are_rejected_except_on_the_root() {
    let long_salt = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:40";
    for (key, options) in [
        (P256, "-sha1"),
        (P256, "-sha224"),
        (RSA_1024, "-sha1"),
        (RSA_1024, "-md5"),
        (RSA_1024, long_salt),
    ] {
        let chain = Chain::new(&[&format!("{CA} {key} {options}"), LEAF]);
        chain.peer().expect("", (key, options));
        chain.issue(1, &format!("{LEAF} {options}"));
        chain.peer().expect("unsupported algorithm", (key, options));
    }
}

#[test]
#[ignore = "needs openssl"]
fn unsupported_keys_are_named_in_the_error() {
    for (key, name) in [
        ("-newkey rsa:1016", "key is RSA with 1016 bits"),
        (
            "-newkey ec -pkeyopt ec_paramgen_curve:secp256k1",
            "curve 1.3.132.0.10",
        ),
        ("-newkey ed448", "of type 1.3.101.113"),
    ] {
        let root = Chain::new(&[&format!("{CA} {key}"), LEAF]);
        root.peer().expect(name, key);
        assert!(load(&root, &root.read("0.key")).unwrap_err().contains(name));
        let mut peer = Chain::new(&[CA, &format!("{LEAF} {key}")]).peer();
        peer.expect(name, key);
        peer = Chain::new(&[CA, &format!("{CA} {key}"), LEAF]).peer();
        peer.expect(name, key);
    }
}

#[test]
#[ignore = "needs openssl"]
fn private_keys_load_in_every_encoding_and_under_any_label() {
    for key in [P256, P384, P521, RSA_1024, RSA_2048] {
        let chain = Chain::new(&[format!("{LEAF} {key}")]);
        let mut files = vec!["0.key", "traditional"];
        chain.openssl("pkey -in 0.key -traditional -out traditional");
        if key.contains(" ec ") {
            chain.openssl("ec -in 0.key -no_public -out bare");
            chain.openssl("pkcs8 -topk8 -nocrypt -in bare -out bare-pkcs8");
            chain.openssl("ec -in 0.key -conv_form compressed -out compressed");
            files.extend(["bare", "bare-pkcs8", "compressed"]);
        }
        for file in files {
            let text = chain.read(file);
            let body: Vec<&str> = text.lines().filter(|it| !it.starts_with("--")).collect();
            let body = body.join("\r\n ");
            let relabeled = format!(
                "{}note\n-----BEGIN ANY PRIVATE KEY-----\r\nComment: x\r\n\r\n{body}\r\n-----END ANY PRIVATE KEY-----",
                chain.read("0.crt")
            );
            load(&chain, &text).unwrap();
            let identity = load(&chain, &relabeled).unwrap();
            if file == "bare" {
                assert_eq!(handshakes(&chain, &identity), [Ok(()), Ok(())], "{key}");
            }
        }
    }
}

#[test]
#[ignore = "needs openssl"]
fn an_encrypted_key_is_reported_as_such() {
    let chain = Chain::new(&[LEAF]);
    for format in ["", "-traditional"] {
        let text = chain.openssl(&format!(
            "pkey -in 0.key {format} -aes128 -passout pass:secret"
        ));
        assert!(load(&chain, &text).unwrap_err().contains("is encrypted"));
    }
}

#[test]
#[ignore = "needs openssl"]
fn malformed_pem_blocks_are_skipped() {
    let chain = Chain::new(&[CA]);
    let good = chain.read("0.crt");
    let (truncated, corrupt) = (&good[..100], good.replace("\nM", "\n!"));
    let old_label = good.replace("CERTIFICATE", "X509 CERTIFICATE");
    let text = format!("{truncated}\n{good}{corrupt}{old_label}{truncated}");
    assert_eq!(pem::chain(text.as_bytes()), [chain.certificate(0)]);
    assert_eq!(pem::bundle(text.as_bytes()), vec![chain.certificate(0); 2]);
}
