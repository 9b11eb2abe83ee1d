//! Private keys that ring cannot load: P-521, EC keys without their public half, and RSA keys of unusual size or exponent.

use std::fmt;
use std::sync::Arc;

use p256::ecdsa::signature::Signer as _;
use rsa::pkcs1::{DecodeRsaPrivateKey, EncodeRsaPublicKey};
use rsa::pkcs8::der::Decode;
use rsa::pkcs8::der::asn1::{AnyRef, ObjectIdentifier};
use rsa::pkcs8::{AssociatedOid, DecodePrivateKey, PrivateKeyInfoRef};
use rsa::traits::PublicKeyParts;
use sha2::{Sha256, Sha384, Sha512};
use tokio_rustls::rustls::crypto::KeyProvider;
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use tokio_rustls::rustls::sign::{Signer, SigningKey, public_key_to_spki};
use tokio_rustls::rustls::{Error, SignatureAlgorithm, SignatureScheme};

use super::{KEY_TYPES, backend};

/// Loads a private key with the backend if possible, and with RustCrypto otherwise.
#[derive(Debug)]
pub(super) struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        if let Ok(key) = backend::sign::any_supported_type(&der) {
            return Ok(key);
        }
        match ecdsa_key(&der).or_else(|| rsa_key(&der)) {
            Some(key) => Ok(Arc::new(key)),
            None => Err(Error::General(format!(
                "the private key is malformed or of an unsupported type: it must be {KEY_TYPES}"
            ))),
        }
    }
}

/// Signs a message.
type Sign = Arc<dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync>;

#[derive(Debug)]
struct Key {
    algorithm: SignatureAlgorithm,
    public: SubjectPublicKeyInfoDer<'static>,
    /// In order of preference.
    signers: Vec<SchemeSigner>,
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let mut signers = self.signers.iter();
        let signer = signers.find(|signer| offered.contains(&signer.scheme))?;
        Some(Box::new(signer.clone()))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.algorithm
    }
}

#[derive(Clone)]
struct SchemeSigner {
    scheme: SignatureScheme,
    sign: Sign,
}

impl fmt::Debug for SchemeSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.scheme.fmt(f)
    }
}

impl Signer for SchemeSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        (self.sign)(message).ok_or_else(|| Error::General("signing failed".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

fn ecdsa_key(der: &PrivateKeyDer<'_>) -> Option<Key> {
    let (curve, scalar) = curve_and_scalar(der)?;
    macro_rules! key {
        ($curve:ident, $curve_id:ident, $scheme:ident) => {{
            let key = $curve::ecdsa::SigningKey::from_slice(scalar).ok()?;
            let point = key.verifying_key().to_sec1_point(false);
            let sign = move |message: &[u8]| {
                let signature: $curve::ecdsa::DerSignature = key.try_sign(message).ok()?;
                Some(signature.as_bytes().to_vec())
            };
            Some(Key {
                algorithm: SignatureAlgorithm::ECDSA,
                public: public_key_to_spki(&alg_id::$curve_id, point),
                signers: vec![SchemeSigner {
                    scheme: SignatureScheme::$scheme,
                    sign: Arc::new(sign),
                }],
            })
        }};
    }
    match curve {
        p256::NistP256::OID => key!(p256, ECDSA_P256, ECDSA_NISTP256_SHA256),
        p384::NistP384::OID => key!(p384, ECDSA_P384, ECDSA_NISTP384_SHA384),
        p521::NistP521::OID => key!(p521, ECDSA_P521, ECDSA_NISTP521_SHA512),
        _ => None,
    }
}

/// Reads an `ECPrivateKey` (RFC 5915). Like Go, this ignores the optional public key and tolerates any zero padding.
fn curve_and_scalar<'a>(der: &'a PrivateKeyDer<'_>) -> Option<(ObjectIdentifier, &'a [u8])> {
    let (curve, key) = match der {
        PrivateKeyDer::Pkcs8(der) => {
            let info = PrivateKeyInfoRef::from_der(der.secret_pkcs8_der()).ok()?;
            let curve = info.algorithm.parameters_oid().ok();
            (curve, info.private_key.as_bytes())
        }
        _ => (None, der.secret_der()),
    };
    let fields = Vec::<AnyRef<'_>>::from_der(key).ok()?;
    let [_version, scalar, optional @ ..] = &fields[..] else {
        return None;
    };
    let curve = curve.or_else(|| ObjectIdentifier::from_der(optional.first()?.value()).ok())?;
    let scalar = scalar.value();
    let padding = scalar.iter().take_while(|byte| **byte == 0).count();
    Some((curve, &scalar[padding..]))
}

type RsaSign = fn(&rsa::PrivateKey, &[u8]) -> rsa::Result<Vec<u8>>;

/// SHA-256 comes first, because PSS with SHA-512 does not fit in a 1024-bit key.
const RSA_SCHEMES: [(SignatureScheme, RsaSign); 6] = {
    use rsa::PrivateKey as Key;
    [
        (SignatureScheme::RSA_PSS_SHA256, Key::pss_sign::<Sha256>),
        (SignatureScheme::RSA_PSS_SHA384, Key::pss_sign::<Sha384>),
        (SignatureScheme::RSA_PSS_SHA512, Key::pss_sign::<Sha512>),
        (
            SignatureScheme::RSA_PKCS1_SHA256,
            Key::pkcs1v15_sign::<Sha256>,
        ),
        (
            SignatureScheme::RSA_PKCS1_SHA384,
            Key::pkcs1v15_sign::<Sha384>,
        ),
        (
            SignatureScheme::RSA_PKCS1_SHA512,
            Key::pkcs1v15_sign::<Sha512>,
        ),
    ]
};

fn rsa_key(der: &PrivateKeyDer<'_>) -> Option<Key> {
    let key = match der {
        PrivateKeyDer::Pkcs8(der) => rsa::PrivateKey::from_pkcs8_der(der.secret_pkcs8_der()).ok(),
        _ => rsa::PrivateKey::from_pkcs1_der(der.secret_der()).ok(),
    };
    let is_supported =
        |key: &rsa::PrivateKey| super::RSA_BITS.contains(&(key.n().bit_width_vartime() as usize));
    let key = Arc::new(key.filter(is_supported)?);
    let public = key.as_public_key().to_pkcs1_der().ok()?;
    let signers = RSA_SCHEMES.map(|(scheme, sign)| {
        let key = Arc::clone(&key);
        SchemeSigner {
            scheme,
            sign: Arc::new(move |message| sign(&key, message).ok()),
        }
    });
    Some(Key {
        algorithm: SignatureAlgorithm::RSA,
        public: public_key_to_spki(&alg_id::RSA_ENCRYPTION, public.as_bytes()),
        signers: signers.into(),
    })
}
