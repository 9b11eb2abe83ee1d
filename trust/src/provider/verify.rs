//! Signature verification algorithms.

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use rsa::PublicKey;
use rsa::pkcs1::DecodeRsaPublicKey;
use rsa::traits::PublicKeyParts;
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::crypto::WebPkiSupportedAlgorithms;
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

use super::{RSA_BITS, algorithms};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// In `mapping`, TLS 1.3 uses only the first algorithm of a scheme. TLS 1.2 combines the scheme's hash with any curve.
pub(super) static ALGORITHMS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[
        algorithms::ECDSA_P256_SHA256,
        algorithms::ECDSA_P256_SHA384,
        P256_SHA512,
        algorithms::ECDSA_P384_SHA256,
        algorithms::ECDSA_P384_SHA384,
        P384_SHA512,
        P521_SHA256,
        P521_SHA384,
        P521_SHA512,
        algorithms::ED25519,
        PSS_SHA256,
        PSS_SHA384,
        PSS_SHA512,
        PKCS1_SHA256,
        PKCS1_SHA384,
        PKCS1_SHA512,
    ],
    mapping: &[
        (
            SignatureScheme::ECDSA_NISTP384_SHA384,
            &[
                algorithms::ECDSA_P384_SHA384,
                algorithms::ECDSA_P256_SHA384,
                P521_SHA384,
            ],
        ),
        (
            SignatureScheme::ECDSA_NISTP256_SHA256,
            &[
                algorithms::ECDSA_P256_SHA256,
                algorithms::ECDSA_P384_SHA256,
                P521_SHA256,
            ],
        ),
        (
            SignatureScheme::ECDSA_NISTP521_SHA512,
            &[P521_SHA512, P256_SHA512, P384_SHA512],
        ),
        (SignatureScheme::ED25519, &[algorithms::ED25519]),
        (SignatureScheme::RSA_PSS_SHA512, &[PSS_SHA512]),
        (SignatureScheme::RSA_PSS_SHA384, &[PSS_SHA384]),
        (SignatureScheme::RSA_PSS_SHA256, &[PSS_SHA256]),
        (SignatureScheme::RSA_PKCS1_SHA512, &[PKCS1_SHA512]),
        (SignatureScheme::RSA_PKCS1_SHA384, &[PKCS1_SHA384]),
        (SignatureScheme::RSA_PKCS1_SHA256, &[PKCS1_SHA256]),
    ],
};

type VerifyEcdsa =
    fn(key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), p256::ecdsa::Error>;

/// A combination of curve and hash that ring lacks.
#[derive(Debug)]
struct Ecdsa {
    curve: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    verify: VerifyEcdsa,
}

macro_rules! ecdsa {
    ($curve:ident, $curve_id:ident, $hash:ident, $signature_id:ident) => {
        &Ecdsa {
            curve: alg_id::$curve_id,
            signature: alg_id::$signature_id,
            verify: |key, message, signature| {
                let key = $curve::ecdsa::VerifyingKey::from_sec1_bytes(key)?;
                let signature = $curve::ecdsa::Signature::from_der(signature)?;
                key.verify_prehash(&$hash::digest(message), &signature)
            },
        }
    };
}

static P256_SHA512: Algorithm = ecdsa!(p256, ECDSA_P256, Sha512, ECDSA_SHA512);
static P384_SHA512: Algorithm = ecdsa!(p384, ECDSA_P384, Sha512, ECDSA_SHA512);
static P521_SHA256: Algorithm = ecdsa!(p521, ECDSA_P521, Sha256, ECDSA_SHA256);
static P521_SHA384: Algorithm = ecdsa!(p521, ECDSA_P521, Sha384, ECDSA_SHA384);
static P521_SHA512: Algorithm = ecdsa!(p521, ECDSA_P521, Sha512, ECDSA_SHA512);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        (self.verify)(key, message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }
}

/// The smallest RSA key that ring accepts.
const RING_BITS_MIN: usize = 2048;

/// An RSA algorithm of the backend, extended to smaller keys.
#[derive(Debug)]
struct Rsa {
    backend: Algorithm,
    /// Takes the public key, the message and the signature.
    verify_small: fn(&PublicKey, &[u8], &[u8]) -> rsa::Result<()>,
}

static PSS_SHA256: Algorithm = &Rsa {
    backend: algorithms::RSA_PSS_2048_8192_SHA256_LEGACY_KEY,
    verify_small: PublicKey::pss_verify::<Sha256>,
};
static PSS_SHA384: Algorithm = &Rsa {
    backend: algorithms::RSA_PSS_2048_8192_SHA384_LEGACY_KEY,
    verify_small: PublicKey::pss_verify::<Sha384>,
};
static PSS_SHA512: Algorithm = &Rsa {
    backend: algorithms::RSA_PSS_2048_8192_SHA512_LEGACY_KEY,
    verify_small: PublicKey::pss_verify::<Sha512>,
};
static PKCS1_SHA256: Algorithm = &Rsa {
    backend: algorithms::RSA_PKCS1_2048_8192_SHA256,
    verify_small: PublicKey::pkcs1v15_verify::<Sha256>,
};
static PKCS1_SHA384: Algorithm = &Rsa {
    backend: algorithms::RSA_PKCS1_2048_8192_SHA384,
    verify_small: PublicKey::pkcs1v15_verify::<Sha384>,
};
static PKCS1_SHA512: Algorithm = &Rsa {
    backend: algorithms::RSA_PKCS1_2048_8192_SHA512,
    verify_small: PublicKey::pkcs1v15_verify::<Sha512>,
};

impl SignatureVerificationAlgorithm for Rsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        // A signature is as long as the modulus.
        if signature.len() * 8 >= RING_BITS_MIN {
            return self.backend.verify_signature(key, message, signature);
        }
        let key = PublicKey::from_pkcs1_der(key).map_err(|_| InvalidSignature)?;
        let bits = key.n().bit_width_vartime() as usize;
        if !RSA_BITS.contains(&bits) || signature.len() != key.size() {
            return Err(InvalidSignature);
        }
        (self.verify_small)(&key, message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.backend.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.backend.signature_alg_id()
    }
}
