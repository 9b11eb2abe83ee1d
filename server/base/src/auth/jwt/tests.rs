//! Tests of JWT signing, verification and key loading.

use baton_test_cluster::inputs::inputs;
use pem::Pem;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rcgen::{CertificateParams, KeyPair, PublicKeyData, SignatureAlgorithm};
use tempfile::TempDir;

use super::key_file::octet_string;
use super::*;

const RSA: &str = include_str!("../testdata/rsa.pem");
const NOW: Duration = Duration::from_secs(1_000_000);
const PAIR_METHODS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
];

/// A temporary directory for key files.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn write(&self, name: &str, text: impl AsRef<[u8]>) -> String {
        let path = self.0.path().join(name);
        std::fs::write(&path, text).expect("a file");
        path.to_str().expect("a UTF-8 path").to_owned()
    }
}

fn options<'a>(
    sign_method: &'a str,
    private_key: Option<&'a str>,
    public_key: Option<&'a str>,
) -> JwtOptions<'a> {
    JwtOptions {
        sign_method,
        public_key,
        private_key,
        ttl: Duration::from_secs(60),
    }
}

fn key_pair(method: &str) -> KeyPair {
    let new = |algorithm: &'static SignatureAlgorithm| KeyPair::generate_for(algorithm);
    let key = match method {
        "ES256" => new(&rcgen::PKCS_ECDSA_P256_SHA256),
        "ES384" => new(&rcgen::PKCS_ECDSA_P384_SHA384),
        "EdDSA" => new(&rcgen::PKCS_ED25519),
        _ => KeyPair::from_pem(RSA),
    };
    key.expect("a key")
}

/// Returns the traditional-format private key that PKCS#8 wraps.
fn inner_key(key: &KeyPair) -> &[u8] {
    octet_string(key.serialized_der()).expect("a key")
}

/// Returns an HMAC signer, with which tests can create any token.
fn with_secret(secret: &str) -> Jwt {
    let path = Files::new();
    let path = path.write("secret", secret);
    Jwt::new(&options("HS256", Some(&path), None)).expect("a secret")
}

fn is_accepted(jwt: &Jwt, header: &Value, claims: &Value) -> bool {
    let token = jwt.encode(header, claims).expect("a token");
    jwt.verify(&token, NOW).is_some()
}

#[test]
fn a_public_key_verifies_but_cannot_sign() {
    let files = Files::new();
    for method in PAIR_METHODS {
        let key = key_pair(method);
        let private = files.write("private", key.serialize_pem());
        let public = files.write("public", key.public_key_pem());
        let signs = Jwt::new(&options(method, Some(&private), None)).expect(method);
        let verifies = Jwt::new(&options(method, None, Some(&public))).expect(method);
        Jwt::new(&options(method, Some(&private), Some(&public))).expect(method);

        let token = signs.sign("alice", 7, NOW).expect(method);
        for jwt in [&signs, &verifies] {
            let claims = jwt.verify(&token, NOW).expect(method);
            assert_eq!((&*claims.username, claims.revision), ("alice", 7));
        }
        assert!(verifies.sign("alice", 7, NOW).is_none(), "{method}");
    }
}

/// rcgen cannot generate P-521 keys.
#[test]
#[ignore = "needs openssl"]
fn es512_works_with_the_key_files_of_openssl() {
    let files = Files::new();
    let path = |name: &str| format!("{}/{name}", files.0.path().display());
    for arguments in [
        "ecparam -genkey -name secp521r1 -out sec1",
        "pkey -in sec1 -out pkcs8",
        "pkey -in sec1 -pubout -out public",
        "ecparam -genkey -name secp521r1 -out other",
    ] {
        let mut openssl = std::process::Command::new("openssl");
        let status = openssl
            .args(arguments.split(' '))
            .current_dir(&files.0)
            .status();
        assert!(
            status
                .expect("this test needs the openssl program")
                .success()
        );
    }
    let verifies = Jwt::new(&options("ES512", None, Some(&path("public")))).unwrap();
    for (file, is_valid) in [("sec1", true), ("pkcs8", true), ("other", false)] {
        let signs = Jwt::new(&options("ES512", Some(&path(file)), None)).unwrap();
        let token = signs.sign("alice", 7, NOW).unwrap();
        assert_eq!(verifies.verify(&token, NOW).is_some(), is_valid, "{file}");
    }
}

#[test]
fn every_key_format_is_parsed() {
    let files = Files::new();
    let check = |method: &str, private: &[Pem], public: &Pem| {
        let private = files.write("private", pem::encode_many(private));
        let public = files.write("public", pem::encode(public));
        let jwt = Jwt::new(&options(method, Some(&private), Some(&public)));
        jwt.unwrap_or_else(|error| panic!("{method}: {error}"));
    };
    let certificate = |key: &KeyPair| {
        let params = CertificateParams::new(["a.test".to_owned()]).expect("a name");
        let made = params.self_signed(key).expect("a certificate");
        Pem::new("CERTIFICATE", made.der().to_vec())
    };

    let rsa = key_pair("RS256");
    let pkcs1 = [Pem::new("RSA PRIVATE KEY", inner_key(&rsa))];
    let public = Pem::new("RSA PUBLIC KEY", rsa.public_key_raw());
    check("RS256", &pkcs1, &public);
    check("PS256", &pkcs1, &certificate(&rsa));

    // OpenSSL writes the curve OID both inside the key and in a preceding block.
    let ec = key_pair("ES256");
    let curve = b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
    let mut sec1 = inner_key(&ec).to_vec();
    check(
        "ES256",
        &[Pem::new("EC PRIVATE KEY", sec1.clone())],
        &certificate(&ec),
    );
    sec1.splice(39..39, [&b"\xa0\x0a"[..], curve].concat());
    sec1[1] += 12;
    let parts = [
        Pem::new("EC PARAMETERS", &curve[..]),
        Pem::new("EC PRIVATE KEY", sec1),
    ];
    check("ES256", &parts, &certificate(&ec));
}

#[test]
fn an_unusable_key_is_rejected_with_its_file_name() {
    let files = Files::new();
    let [ec, other, rsa] = ["ES256", "ES256", "RS256"].map(key_pair);
    let private = files.write("private", ec.serialize_pem());
    let public = files.write("public", other.public_key_pem());
    let of_rsa = files.write("rsa", rsa.public_key_pem());
    let text = files.write("text", "no key");
    let empty = files.write("empty", "");
    let encrypted = files.write(
        "encrypted",
        pem::encode(&Pem::new("ENCRYPTED PRIVATE KEY", [0])),
    );
    let missing = files.0.path().join("missing");
    let missing = missing.to_str().expect("a UTF-8 path");
    for (method, private_key, public_key, path, why) in [
        (
            "ES256",
            Some(&*private),
            Some(&*public),
            &*public,
            "not the public key of",
        ),
        (
            "ES256",
            None,
            Some(&of_rsa),
            &of_rsa,
            "an EC key on the curve P-256",
        ),
        (
            "ES384",
            Some(&private),
            None,
            &private,
            "an EC key on the curve P-384",
        ),
        ("EdDSA", Some(&private), None, &private, "an Ed25519 key"),
        ("PS512", Some(&private), None, &private, "an RSA key"),
        (
            "ES256",
            Some(&text),
            None,
            &text,
            "no private key in PEM form",
        ),
        (
            "ES256",
            None,
            Some(&private),
            &private,
            "no public key in PEM form",
        ),
        ("RS256", Some(&encrypted), None, &encrypted, "is encrypted"),
        ("RS256", Some(missing), None, missing, "cannot read"),
        ("HS256", Some(&empty), None, &empty, "is empty"),
        ("HS256", None, Some(&public), "priv-key", "needs"),
        ("RS256", None, None, "pub-key", "needs"),
        ("none", Some(&private), None, "none", "is not supported"),
        (
            "ES512",
            Some(&private),
            None,
            &private,
            "an EC key on the curve P-521",
        ),
    ] {
        let error = Jwt::new(&options(method, private_key, public_key)).expect_err(method);
        assert!(error.contains(path) && error.contains(why), "{error}");
    }
}

#[test]
fn a_token_expires_after_its_ttl() {
    let jwt = with_secret("secret");
    let token = jwt.sign("alice", 1, NOW).expect("a token");
    let second = Duration::from_secs(1);
    assert!(jwt.verify(&token, NOW + jwt.ttl - second).is_some());
    assert!(jwt.verify(&token, NOW + jwt.ttl).is_none());
}

#[test]
fn the_token_header_cannot_choose_the_algorithm() {
    let files = Files::new();
    let key = key_pair("RS256");
    let public = files.write("public", key.public_key_pem());
    let rsa = Jwt::new(&options("RS256", None, Some(&public))).expect("a key");
    // Anyone can use a public key as a secret.
    let secret = Jwt::new(&options("HS256", Some(&public), None)).expect("a secret");
    let claims = json!({ "username": "root", "revision": 1 });
    for alg in ["HS256", "RS256", "none", "None", ""] {
        let token = secret.encode(&json!({ "alg": alg }), &claims);
        let token = token.expect("a token");
        assert!(rsa.verify(&token, NOW).is_none(), "{alg}");
        let (signed, _) = token.rsplit_once('.').expect("a signature");
        for unsigned in [signed, &format!("{signed}.")] {
            assert!(rsa.verify(unsigned, NOW).is_none(), "{alg}");
            assert!(secret.verify(unsigned, NOW).is_none(), "{alg}");
        }
    }
    let header = json!({ "alg": "HS256", "crit": ["b64"], "b64": false });
    assert!(!is_accepted(&secret, &header, &claims));
    assert!(is_accepted(&secret, &json!({ "alg": "HS256" }), &claims));
}

/// Correctly signed claims of every JSON type are accepted only if they are valid.
#[test]
fn only_valid_claims_are_accepted() {
    let jwt = with_secret("secret");
    let now = NOW.as_secs();
    let values = [
        Value::Null,
        json!(true),
        json!("7"),
        json!(""),
        json!([7]),
        json!({}),
        json!(0),
        json!(-1),
        json!(7.5),
        json!(1e300),
        json!(now),
        json!(now + 1),
    ];
    let mut random = SmallRng::seed_from_u64(1);
    let mut accepted = 0;
    for _ in 0..20_000 {
        let mut claims = serde_json::Map::new();
        for name in ["username", "revision", "exp", "nbf", "iss"] {
            if random.random_bool(0.8) {
                let value = values[random.random_range(0..values.len())].clone();
                claims.insert(name.to_owned(), value);
            }
        }
        let time = |name, missing| claims.get(name).map_or(Some(missing), Value::as_f64);
        let is_valid = claims.get("username").is_some_and(Value::is_string)
            && claims.get("revision").is_some_and(Value::is_number)
            && time("exp", f64::MAX).is_some_and(|exp| exp > now as f64)
            && time("nbf", 0.0).is_some_and(|nbf| nbf <= now as f64);
        let header = json!({ "alg": "HS256" });
        let claims = Value::Object(claims);
        assert_eq!(is_accepted(&jwt, &header, &claims), is_valid, "{claims}");
        accepted += u32::from(is_valid);
    }
    assert!(accepted > 100);
}

#[test]
fn arbitrary_claims_and_keys_are_parsed_or_rejected() {
    let whole = br#"{"username":"\u00e9","revision":7.0,"exp":1e300,"nbf":-1,"a":[{}]}"#;
    for claims in inputs(&[whole], 10_000) {
        fuzz::claims(&claims);
    }
    let [ec, rsa] = ["ES256", "RS256"].map(key_pair);
    let params = CertificateParams::new(["a.test".to_owned()]).expect("a name");
    let certificate = params.self_signed(&ec).expect("a certificate");
    let public = rsa.subject_public_key_info();
    for der in inputs(&[&public, certificate.der(), inner_key(&ec)], 5_000) {
        fuzz::key(&der);
    }
}

#[test]
fn a_tampered_token_is_rejected() {
    let files = Files::new();
    let mut random = SmallRng::seed_from_u64(2);
    let letters = b"ABab09-_.=+/ \"{}\0\xc3\xa9";
    for method in ["RS256", "PS384", "ES256", "ES384", "EdDSA", "HS256"] {
        let private = files.write("private", key_pair(method).serialize_pem());
        let jwt = Jwt::new(&options(method, Some(&private), None)).expect(method);
        let token = jwt.sign("alice", 7, NOW).expect(method);
        for _ in 0..2000 {
            let mut changed = token.clone().into_bytes();
            for _ in 0..random.random_range(1..4) {
                let at = random.random_range(0..changed.len());
                let letter = letters[random.random_range(0..letters.len())];
                match random.random_range(0..5) {
                    0 => changed[at] = letter,
                    1 => changed.insert(at, letter),
                    2 if changed.len() > 1 => drop(changed.remove(at)),
                    3 => changed.truncate(at + 1),
                    _ => changed.extend_from_within(at..),
                }
            }
            let changed = String::from_utf8_lossy(&changed);
            let is_accepted = jwt.verify(&changed, NOW).is_some();
            assert_eq!(is_accepted, changed == token, "{method}: {changed}");
        }
    }
}

#[test]
fn a_corrupt_key_never_causes_a_panic() {
    let files = Files::new();
    let key = key_pair("ES256");
    let params = CertificateParams::new(["a.test".to_owned()]).expect("a name");
    let certificate = params.self_signed(&key).expect("a certificate");
    let read = |tag: &str, der: &[u8]| {
        let path = files.write("key", pem::encode(&Pem::new(tag, der)));
        let private = tag.contains("PRIVATE").then_some(&*path);
        let public = private.is_none().then_some(&*path);
        let read = Jwt::new(&options("ES256", private, public));
        read.map_err(|error| assert!(error.contains(&path), "{error}"))
    };
    let mut random = SmallRng::seed_from_u64(3);
    for (tag, whole) in [
        ("PUBLIC KEY", &*key.subject_public_key_info()),
        ("CERTIFICATE", &**certificate.der()),
        ("PRIVATE KEY", key.serialized_der()),
        ("EC PRIVATE KEY", inner_key(&key)),
    ] {
        read(tag, whole).expect(tag);
        for at in 0..whole.len() {
            assert!(read(tag, &whole[..at]).is_err(), "{tag} of {at} bytes");
            let mut changed = whole.to_vec();
            changed[at] = random.random();
            let _ = read(tag, &changed);
        }
    }
}
