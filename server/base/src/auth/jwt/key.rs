//! JWT signing methods and their keys.

use p521::ecdsa::signature::{Signer, Verifier};
use p521::pkcs8::DecodePrivateKey;
use ring::error::KeyRejected;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    self as ring_signature, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair,
    RsaEncoding, RsaKeyPair, RsaParameters, UnparsedPublicKey, VerificationAlgorithm,
};

use super::JwtOptions;
use super::key_file::{self, KeyFile, KeyType};

/// A secret or key pair for one signing method.
#[derive(Debug)]
pub(super) enum Key {
    /// An HMAC secret, which both signs and verifies.
    Secret(hmac::Key),
    /// A key pair. Without the private key, it can only verify.
    Pair {
        private: Option<PrivateKey>,
        public: Vec<u8>,
        verification: Verification,
    },
}

#[derive(Debug)]
pub(super) enum Verification {
    Ring(&'static dyn VerificationAlgorithm),
    /// ring lacks this curve.
    P521,
}

#[derive(Debug)]
pub(super) enum PrivateKey {
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    P521(Box<p521::ecdsa::SigningKey>),
    Ed25519(Ed25519KeyPair),
}

/// An asymmetric signing method.
struct Method {
    key_type: KeyType,
    signing: Signing,
    verification: Verification,
}

enum Signing {
    Rsa(&'static dyn RsaEncoding),
    Ecdsa(&'static EcdsaSigningAlgorithm),
    P521,
    Ed25519,
}

fn describe(key_type: KeyType) -> &'static str {
    match key_type {
        KeyType::Rsa => "an RSA key of 2048 to 4096 bits",
        KeyType::P256 => "an EC key on the curve P-256",
        KeyType::P384 => "an EC key on the curve P-384",
        KeyType::P521 => "an EC key on the curve P-521",
        KeyType::Ed25519 => "an Ed25519 key",
    }
}

const METHODS: &str =
    "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512, EdDSA, HS256, HS384 or HS512";

fn secret_method(name: &str) -> Option<hmac::Algorithm> {
    Some(match name {
        "HS256" => hmac::HMAC_SHA256,
        "HS384" => hmac::HMAC_SHA384,
        "HS512" => hmac::HMAC_SHA512,
        _ => return None,
    })
}

fn method(name: &str) -> Option<Method> {
    use ring_signature as ring;
    let rsa = |encoding, verification: &'static RsaParameters| Method {
        key_type: KeyType::Rsa,
        signing: Signing::Rsa(encoding),
        verification: Verification::Ring(verification),
    };
    Some(match name {
        "RS256" => rsa(&ring::RSA_PKCS1_SHA256, &ring::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => rsa(&ring::RSA_PKCS1_SHA384, &ring::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => rsa(&ring::RSA_PKCS1_SHA512, &ring::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => rsa(&ring::RSA_PSS_SHA256, &ring::RSA_PSS_2048_8192_SHA256),
        "PS384" => rsa(&ring::RSA_PSS_SHA384, &ring::RSA_PSS_2048_8192_SHA384),
        "PS512" => rsa(&ring::RSA_PSS_SHA512, &ring::RSA_PSS_2048_8192_SHA512),
        "ES256" => Method {
            key_type: KeyType::P256,
            signing: Signing::Ecdsa(&ring::ECDSA_P256_SHA256_FIXED_SIGNING),
            verification: Verification::Ring(&ring::ECDSA_P256_SHA256_FIXED),
        },
        "ES384" => Method {
            key_type: KeyType::P384,
            signing: Signing::Ecdsa(&ring::ECDSA_P384_SHA384_FIXED_SIGNING),
            verification: Verification::Ring(&ring::ECDSA_P384_SHA384_FIXED),
        },
        "ES512" => Method {
            key_type: KeyType::P521,
            signing: Signing::P521,
            verification: Verification::P521,
        },
        "EdDSA" => Method {
            key_type: KeyType::Ed25519,
            signing: Signing::Ed25519,
            verification: Verification::Ring(&ring::ED25519),
        },
        _ => return None,
    })
}

impl Key {
    /// Reads the files.
    pub fn read(options: &JwtOptions<'_>) -> Result<Self, String> {
        let name = options.sign_method;
        if let Some(algorithm) = secret_method(name) {
            let path = options.private_key.ok_or_else(|| {
                format!("sign-method={name} needs priv-key=FILE, a file that contains the secret")
            })?;
            let secret = key_file::read(path)?;
            if secret.is_empty() {
                return Err(format!("{path} is empty: the file must contain the secret"));
            }
            return Ok(Self::Secret(hmac::Key::new(algorithm, &secret)));
        }
        let method = method(name)
            .ok_or_else(|| format!("sign-method={name} is not supported: use {METHODS}"))?;
        let not_taken = |path: &str, why: &str| {
            let takes = describe(method.key_type);
            format!("invalid key in {path}: sign-method={name} requires {takes}: {why}")
        };
        let private = options.private_key.map(|path| {
            let read = method.private_key(&KeyFile::private(path)?);
            read.map_err(|error| not_taken(path, &error))
        });
        let private = private.transpose()?;
        let public = options.public_key.map(|path| {
            let read = method.public_key(&KeyFile::public(path)?);
            read.map_err(|error| not_taken(path, error))
        });
        let public = match (&private, public.transpose()?) {
            (None, None) => {
                return Err(format!(
                    "sign-method={name} needs priv-key=FILE, or pub-key=FILE if this member only verifies tokens"
                ));
            }
            (None, Some(public)) => public,
            (Some(private), None) => private.public(),
            (Some(private), Some(public)) if private.public() == public => public,
            (Some(_), Some(_)) => {
                let [public, private] = [options.public_key, options.private_key];
                return Err(format!(
                    "{} is not the public key of {}: use a matching key pair, or omit pub-key",
                    public.unwrap_or_default(),
                    private.unwrap_or_default()
                ));
            }
        };
        Ok(Self::Pair {
            private,
            public,
            verification: method.verification,
        })
    }

    /// Returns `None` without a private key. Signing itself fails only if the OS provides no randomness.
    pub fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        let private = match self {
            Self::Secret(key) => return Some(hmac::sign(key, message).as_ref().to_vec()),
            Self::Pair { private, .. } => private.as_ref()?,
        };
        match private {
            PrivateKey::Rsa(key, encoding) => {
                let mut signature = vec![0; key.public().modulus_len()];
                let signed = key.sign(*encoding, &random, message, &mut signature);
                signed.ok().map(|()| signature)
            }
            PrivateKey::Ecdsa(key) => {
                let signature = key.sign(&random, message).ok()?;
                Some(signature.as_ref().to_vec())
            }
            PrivateKey::P521(key) => {
                let signature: p521::ecdsa::Signature = key.try_sign(message).ok()?;
                Some(signature.to_bytes().to_vec())
            }
            PrivateKey::Ed25519(key) => Some(key.sign(message).as_ref().to_vec()),
        }
    }

    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            Self::Pair {
                public,
                verification,
                ..
            } => verification.accepts(public, message, signature),
        }
    }
}

impl Verification {
    fn accepts(&self, public: &[u8], message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Ring(algorithm) => {
                let key = UnparsedPublicKey::new(*algorithm, public);
                key.verify(message, signature).is_ok()
            }
            Self::P521 => p521::ecdsa::VerifyingKey::from_sec1_bytes(public)
                .and_then(|key| {
                    key.verify(message, &p521::ecdsa::Signature::from_slice(signature)?)
                })
                .is_ok(),
        }
    }
}

impl PrivateKey {
    fn public(&self) -> Vec<u8> {
        match self {
            Self::Rsa(key, _) => key.public_key().as_ref().to_vec(),
            Self::Ecdsa(key) => key.public_key().as_ref().to_vec(),
            Self::P521(key) => key.verifying_key().to_sec1_point(false).as_bytes().to_vec(),
            Self::Ed25519(key) => key.public_key().as_ref().to_vec(),
        }
    }
}

impl Method {
    fn private_key(&self, file: &KeyFile) -> Result<PrivateKey, String> {
        let der = file.der();
        let explain = |error: KeyRejected| error.to_string();
        Ok(match self.signing {
            Signing::Rsa(encoding) => {
                let key = if file.is_pkcs1() {
                    RsaKeyPair::from_der(der)
                } else {
                    RsaKeyPair::from_pkcs8(der)
                };
                PrivateKey::Rsa(key.map_err(explain)?, encoding)
            }
            Signing::Ecdsa(algorithm) => {
                let random = SystemRandom::new();
                let key = match file.sec1() {
                    Some((private, public)) => EcdsaKeyPair::from_private_key_and_public_key(
                        algorithm, private, public, &random,
                    ),
                    None => EcdsaKeyPair::from_pkcs8(algorithm, der, &random),
                };
                PrivateKey::Ecdsa(key.map_err(explain)?)
            }
            Signing::P521 => {
                let key = match file.is_sec1() {
                    true => p521::SecretKey::from_sec1_der(der).ok(),
                    false => p521::SecretKey::from_pkcs8_der(der).ok(),
                };
                PrivateKey::P521(Box::new(key.ok_or("cannot parse the key")?.into()))
            }
            // openssl and Go leave out the public key.
            Signing::Ed25519 => {
                let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der);
                PrivateKey::Ed25519(key.map_err(explain)?)
            }
        })
    }

    /// Returns the public key in ring's encoding. Validates it here, because ring would just reject every signature without
    /// a reason.
    fn public_key(&self, file: &KeyFile) -> Result<Vec<u8>, &'static str> {
        let (key_type, key) = file.public_key().ok_or("cannot parse the key")?;
        if key_type != Some(self.key_type) {
            return Err("wrong key type");
        }
        let is_usable = match self.signing {
            Signing::Rsa(_) => {
                key_file::rsa_bytes(&key).is_some_and(|bytes| (256..=1024).contains(&bytes))
            }
            Signing::Ecdsa(_) | Signing::P521 => key.first() == Some(&4),
            Signing::Ed25519 => key.len() == 32,
        };
        if is_usable {
            Ok(key)
        } else {
            Err("unsupported key size or encoding")
        }
    }
}
