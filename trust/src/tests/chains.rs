//! Path validation.

use super::{CA, Chain, HOST, LEAF};
use crate::Certificate;

const ACCEPTED: &str = "";
const UNKNOWN: &str = "unknown authority";
const NOT_A_CA: &str = "may not sign certificates";
const BAD_DER: &str = "invalid DER encoding";
const CRITICAL: &str = "unsupported critical extension";

/// Checks chains whose descriptions may start with `CA` or `LEAF`, the usual extensions of that role.
#[track_caller]
fn check(cases: &[(&[&str], &str)]) {
    for (descriptions, reason) in cases {
        let expand = |text: &&str| match (text.strip_prefix("CA"), text.strip_prefix("LEAF")) {
            (Some(rest), _) => format!("{CA}{rest}"),
            (_, Some(rest)) => format!("{LEAF}{rest}"),
            _ => (*text).to_owned(),
        };
        let expanded: Vec<String> = descriptions.iter().map(expand).collect();
        Chain::new(&expanded).peer().expect(reason, descriptions);
    }
}

#[test]
#[ignore = "needs openssl"]
fn unusual_leaves_that_go_accepts_are_accepted() {
    check(&[
        (&["CA", "LEAF"], ACCEPTED),
        (&["LEAF"], ACCEPTED),
        (&["LEAF basicConstraints=CA:TRUE"], ACCEPTED),
        (&["CA", "LEAF basicConstraints=CA:TRUE,pathlen:0"], ACCEPTED),
        (
            &["CA", "LEAF extendedKeyUsage=anyExtendedKeyUsage"],
            ACCEPTED,
        ),
        (
            &["CA", "LEAF certificatePolicies=critical,1.2.3.4"],
            ACCEPTED,
        ),
        (&["CA", "LEAF keyUsage=critical,keyEncipherment"], ACCEPTED),
        (&["CA", "LEAF 1.2.3.4=ASN1:NULL -set_serial 0"], ACCEPTED),
    ]);
}

#[test]
#[ignore = "needs openssl"]
fn a_trusted_certificate_needs_no_issuer_but_does_not_vouch_for_its_siblings() {
    let chain = Chain::new(&[CA, CA, LEAF]);
    let mut peer = chain.peer();
    peer.trusted = vec![chain.certificate(1)];
    peer.expect(ACCEPTED, "intermediate");
    peer.trusted = vec![chain.certificate(2)];
    peer.expect(ACCEPTED, "leaf");
    chain.issue(2, LEAF);
    peer.presented[0] = chain.certificate(2);
    peer.expect(UNKNOWN, "sibling");
}

#[test]
#[ignore = "needs openssl"]
fn a_chain_needs_every_intermediate_in_any_order() {
    let mut peer = Chain::new(&[CA, CA, CA, LEAF]).peer();
    peer.presented[1..].reverse();
    peer.expect(ACCEPTED, "reversed");
    peer.presented.remove(2);
    peer.expect(UNKNOWN, "incomplete");
}

#[test]
#[ignore = "needs openssl"]
fn a_namesake_of_the_root_is_not_trusted() {
    let (mut peer, other) = (Chain::new(&[CA, LEAF]).peer(), Chain::new(&[CA]));
    let root = std::mem::replace(&mut peer.trusted[0], other.certificate(0));
    peer.expect(UNKNOWN, "namesake");
    peer.trusted.push(root);
    peer.expect(ACCEPTED, "both");
}

#[test]
#[ignore = "needs openssl"]
fn only_a_ca_may_sign() {
    check(&[
        (&["basicConstraints=CA:FALSE", "LEAF"], NOT_A_CA),
        (&["keyUsage=keyCertSign", "LEAF"], NOT_A_CA),
        (&["CA keyUsage=digitalSignature", "LEAF"], NOT_A_CA),
        (&["CA", "LEAF", "LEAF"], NOT_A_CA),
        (&["CA", "basicConstraints=CA:FALSE", "LEAF"], NOT_A_CA),
        (&["CA", "CA keyUsage=cRLSign", "LEAF"], NOT_A_CA),
        (&["CA", "-x509v1", "LEAF"], NOT_A_CA),
        (&["-x509v1", "LEAF"], ACCEPTED),
        (&["CA keyUsage=keyCertSign", "LEAF"], ACCEPTED),
    ]);
}

#[test]
#[ignore = "needs openssl"]
fn path_lengths_limit_the_intermediates() {
    check(&[
        (&["CA,pathlen:0", "LEAF"], ACCEPTED),
        (&["CA,pathlen:0", "CA", "LEAF"], "path length"),
        (&["CA,pathlen:1", "CA", "LEAF"], ACCEPTED),
        (&["CA", "CA,pathlen:0", "CA", "LEAF"], "path length"),
    ]);
}

#[test]
#[ignore = "needs openssl"]
fn every_certificate_must_be_within_its_validity_period() {
    for (short, reason) in [(0, "CA CN=c0 has"), (1, "CA CN=c1 has"), (2, "expired")] {
        let mut descriptions = [CA, CA, LEAF].map(str::to_owned);
        descriptions[short] += " -days 1";
        let mut peer = Chain::new(&descriptions).peer();
        peer.expect(ACCEPTED, short);
        peer.days_from_now = 2;
        peer.expect(reason, short);
        peer.days_from_now = -1;
        peer.expect("not valid yet", short);
    }
    let mut pinned = Chain::new(&[LEAF]).peer();
    pinned.days_from_now = 365;
    pinned.expect("expired", "trusted directly");
}

#[test]
#[ignore = "needs openssl"]
fn every_certificate_must_allow_the_purpose() {
    for length in [1, 3] {
        for restricted in 0..length {
            for (usage, verdicts) in [
                ("serverAuth", [true, false]),
                ("clientAuth", [false, true]),
                ("1.2.3", [false; 2]),
            ] {
                let mut descriptions = [CA, CA, LEAF].map(str::to_owned)[3 - length..].to_vec();
                descriptions[restricted] += &format!(" extendedKeyUsage={usage}");
                let peer = Chain::new(&descriptions).peer();
                let found = [Some(HOST), None].map(|host| peer.verify(host).is_ok());
                assert_eq!(found, verdicts, "{descriptions:?}");
            }
        }
    }
}

#[test]
#[ignore = "needs openssl"]
fn malformed_certificates_and_unknown_critical_extensions_are_rejected() {
    check(&[
        (&["CA", "LEAF 1.2.3.4=critical,ASN1:NULL"], CRITICAL),
        (&["CA 1.2.3.4=critical,ASN1:NULL", "LEAF"], CRITICAL),
        (&["LEAF 1.2.3.4=critical,ASN1:NULL"], CRITICAL),
        (&["CA", "LEAF nsCertType=critical,server"], CRITICAL),
        (&["CA", "subjectAltName=critical,RID:1.2.3"], CRITICAL),
        (&["CA", "LEAF -set_serial -5"], "negative serial"),
        (
            &["CA", "LEAF subjectKeyIdentifier=critical,hash"],
            "must not be critical",
        ),
        (&["CA", "LEAF extendedKeyUsage=DER:05:00"], "malformed"),
        // A BER boolean, and a distribution point with a relative name.
        (
            &["CA", "LEAF basicConstraints=DER:30:03:01:01:01"],
            "decoded",
        ),
        (
            &[
                "CA",
                "LEAF crlDistributionPoints=DER:30:10:30:0e:a0:0c:a1:0a:30:08:06:03:55:04:03:0c:01:61",
            ],
            "decoded",
        ),
        // The permitted DNS name "com" in constructed form.
        (
            &[
                "CA nameConstraints=critical,DER:3009a0073005a203636f6d",
                "LEAF",
            ],
            "invalid constraint",
        ),
        (&["CA", "LEAF,URI:spiffe://[a]/c"], "invalid name"),
        (&["CA", "LEAF,URI:spiffe://a:b/c"], "invalid name"),
        (&["CA", "LEAF,URI:spiffe://a..b/c"], "invalid name"),
        (&["CA", "LEAF certificatePolicies=1.2.3,1.2.3"], "twice"),
    ]);
}

#[test]
#[ignore = "needs openssl"]
fn encodings_that_openssl_does_not_produce_are_rejected() {
    let chain = Chain::new(&[CA, &format!("{LEAF} 1.2.3=ASN1:NULL 1.2.4=ASN1:NULL")]);
    for (from, to, reason) in [
        (
            &b"\x06\x02\x2a\x04"[..],
            &b"\x06\x02\x2a\x03"[..],
            "appears twice",
        ),
        (b"\x0c\x02c1", b"\x0c\x03c1", BAD_DER),
        // A context-specific tag instead of an OID's, and an OID with a leading zero.
        (b"\x06\x02\x2a\x04", b"\x86\x02\x2a\x04", BAD_DER),
        (b"\x06\x02\x2a\x04", b"\x06\x02\x80\x04", BAD_DER),
        (b"\x0c\x02c1", b"\x13\x02c@", "invalid subject"),
        (
            b"\x3d\x04\x03\x02",
            b"\x3d\x04\x03\x03",
            "algorithms differ",
        ),
    ] {
        let mut peer = chain.peer();
        let mut der = peer.presented[0].to_vec();
        let at = der.windows(from.len()).position(|it| it == from).unwrap();
        der[at..at + to.len()].copy_from_slice(to);
        peer.presented[0] = der.into();
        peer.expect(reason, to);
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_key_that_is_not_on_its_curve_is_rejected_even_if_the_chain_does_not_need_it() {
    let mut peer = Chain::new(&[CA, LEAF]).peer();
    let mut der = Chain::new(&[CA]).certificate(0).to_vec();
    let point = der.windows(4).position(|it| it == b"\x03\x42\x00\x04");
    der[point.unwrap() + 4] ^= 1;
    peer.presented.push(der.into());
    peer.expect("key is malformed", "an unused intermediate");
}

#[test]
#[ignore = "needs openssl"]
fn a_version_1_certificate_identifies_a_client_but_no_server() {
    let peer = Chain::new(&[CA, CA, "-x509v1 -subj /CN=db.example.com"]).peer();
    assert_eq!(peer.verify(None), Ok(()));
    assert!(
        peer.verify(Some(HOST))
            .unwrap_err()
            .contains("not valid for name")
    );
}

#[test]
#[ignore = "needs openssl"]
fn host_names_match_as_in_go() {
    let names = "subjectAltName=DNS:*.peers,DNS:DB_1.example,DNS:a*.test,DNS:*,DNS:10.0.0.2,IP:10.0.0.1,IP:::1";
    let peer = Chain::new(&[names]).peer();
    for host in [
        "n.peers",
        "N.Peers.",
        "db_1.EXAMPLE",
        "10.0.0.1",
        "::ffff:10.0.0.1",
        "::1",
    ] {
        assert_eq!(peer.verify(Some(host)), Ok(()), "{host}");
    }
    for host in ["peers", "a.n.peers", "ab.test", "other", "10.0.0.2", "c0"] {
        assert!(peer.verify(Some(host)).is_err(), "{host}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn name_constraints_apply_to_every_alternative_name() {
    for (constraint, more_names, is_allowed) in [
        ("permitted;DNS:example.com", "", true),
        ("permitted;DNS:.EXAMPLE.com", ",IP:10.0.0.1", true),
        ("permitted;DNS:ample.com", "", false),
        ("permitted;DNS:.db.example.com", "", false),
        ("permitted;DNS:example.com", ",DNS:example.org", false),
        ("excluded;DNS:example.com", "", false),
        ("excluded;DNS:web.example.com", "", true),
        ("excluded;DNS:web.example.com", ",DNS:*.example.com", false),
        ("permitted;IP:10.0.0.0/255.0.0.0", ",IP:10.1.2.3", true),
        ("permitted;IP:10.0.0.0/255.0.0.0", ",IP:11.0.0.1", false),
        ("permitted;IP:10.0.0.0/255.0.0.0", ",IP:::1", false),
        ("excluded;IP:10.0.0.0/255.0.0.0", ",IP:10.1.2.3", false),
        ("excluded;IP:10.9.9.9/255.0.0.0", ",IP:10.1.2.3", false),
        (
            "permitted;URI:example.com",
            ",URI:spiffe://u@a.example.com:1/x",
            true,
        ),
        (
            "permitted;URI:example.com",
            ",URI:spiffe://example.org/example.com",
            false,
        ),
        ("permitted;DNS:example.com", ",URI:urn:x", false),
        ("permitted;email:example.com", ",email:a@example.com", true),
        (
            "permitted;email:a@example.com",
            ",email:b@example.com",
            false,
        ),
    ] {
        let constrained = format!("CA nameConstraints=critical,{constraint}");
        let leaf = format!("LEAF{more_names}");
        let reason = if is_allowed {
            ACCEPTED
        } else {
            "name constraints"
        };
        check(&[(&[&constrained, &leaf], reason)]);
    }
    check(&[
        (
            &["CA", "CA nameConstraints=excluded;DNS:com", "CA", "LEAF"],
            "name constraints",
        ),
        (
            &[
                "CA nameConstraints=excluded;DNS:org",
                "CA subjectAltName=DNS:a.org",
                "LEAF",
            ],
            "name constraints",
        ),
        (
            &["CA nameConstraints=critical,permitted;RID:1.2.3", "LEAF"],
            CRITICAL,
        ),
        (
            &["CA nameConstraints=permitted;RID:1.2.3", "LEAF"],
            ACCEPTED,
        ),
    ]);
}

#[test]
#[ignore = "needs openssl"]
fn an_ipv4_mapped_address_is_rejected_as_a_name() {
    const MAPPED: &str =
        "IPv4-mapped address ::ffff:10.0.0.1: reissue the certificate with 10.0.0.1";
    check(&[
        (&["CA", "LEAF,IP:::ffff:a00:1"], MAPPED),
        (&["CA", "CA subjectAltName=IP:::ffff:a00:1", "LEAF"], MAPPED),
        (&["LEAF,IP:::ffff:a00:1"], MAPPED),
        (&["CA", "LEAF,IP:::a00:1,IP:64:ff9b::a00:1"], ACCEPTED),
    ]);
}

#[test]
#[ignore = "needs openssl"]
fn an_ipv4_mapped_address_is_rejected_as_a_name_constraint() {
    for list in ["permitted", "excluded"] {
        let ca = format!("CA nameConstraints={list};IP:::ffff:a00:0/ffff::");
        check(&[(&["CA", &ca, "LEAF"], "IPv4-mapped address ::ffff:10.0.0.0")]);
    }
}

#[test]
#[ignore = "needs openssl"]
fn an_email_address_with_two_at_signs_is_invalid_for_name_constraints() {
    let leaf = "LEAF,email:a@b@c.example.com";
    check(&[
        (
            &["CA", "CA nameConstraints=excluded;email:a@b@c", "LEAF"],
            r#"invalid email address "a@b@c""#,
        ),
        (
            &["CA nameConstraints=permitted;email:example.com", leaf],
            r#"do not allow "a@b@c.example.com""#,
        ),
        (&["CA", leaf], ACCEPTED),
    ]);
}

#[test]
#[ignore = "needs openssl"]
fn the_zone_of_an_ipv6_host_is_ignored() {
    let der = Chain::new(&["subjectAltName=IP:fe80::1,IP:10.0.0.1"]).certificate(0);
    let certificate = Certificate::parse(&der).unwrap();
    for host in ["fe80::1%eth0", "[fe80::1%2]"] {
        assert!(certificate.is_valid_for(host), "{host}");
    }
    for host in ["fe80::2%eth0", "fe80::1%", "10.0.0.1%eth0"] {
        assert!(!certificate.is_valid_for(host), "{host}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_compromised_key_is_rejected_even_if_its_certificate_is_trusted() {
    // The public key of the CA "EM DV TLS CA - G3B".
    const KEY: &str = "-----BEGIN PUBLIC KEY-----
MHYwEAYHKoZIzj0CAQYFK4EEACIDYgAE557ZwEqXc8RzXlERHahawr1eZKs3S4Dh
LLwgOOweTw47gS/JhZ4eZ6+wTi+LyX90hbplqpEe6KTkW2LVzAPVa+Z4s8OMtNyT
fKJGDiOEU8iSk10p1E+R4VYGtjzO2rRo
-----END PUBLIC KEY-----";
    let chain = Chain::new(&[CA, LEAF]);
    std::fs::write(chain.directory.path().join("public"), KEY).unwrap();
    chain.openssl("x509 -new -subj /CN=c1 -force_pubkey public -CA 0.crt -CAkey 0.key -out 1.crt");
    let mut peer = chain.peer();
    peer.expect("CN=c1 is known to be compromised", "under a trusted root");
    peer.trusted = vec![chain.certificate(1)];
    peer.expect("CN=c1 is known to be compromised", "trusted directly");
}

#[test]
#[ignore = "needs openssl"]
fn an_explicit_policy_must_hold_for_the_whole_chain() {
    const FAILS: &str = "policy constraints";
    let requires = "CA policyConstraints=critical,requireExplicitPolicy:0";
    let one = &format!("{requires} certificatePolicies=1.2.1");
    let any = &format!("{requires} certificatePolicies=anyPolicy");
    let maps = &format!("{one} policyMappings=critical,1.2.1:1.2.2");
    let inhibits = &format!("{any} inhibitAnyPolicy=critical,0");
    let later = "CA policyConstraints=requireExplicitPolicy:2";
    check(&[
        (&["CA", one, "LEAF certificatePolicies=1.2.1"], ACCEPTED),
        (&["CA", one, "LEAF certificatePolicies=anyPolicy"], ACCEPTED),
        (&["CA", one, "LEAF certificatePolicies=1.2.2"], FAILS),
        (&["CA", one, "LEAF"], FAILS),
        (&["CA", any, "LEAF certificatePolicies=1.2.2"], ACCEPTED),
        (&["CA", maps, "LEAF certificatePolicies=1.2.2"], ACCEPTED),
        (&["CA", maps, "LEAF certificatePolicies=1.2.1"], FAILS),
        (
            &["CA", inhibits, "LEAF certificatePolicies=anyPolicy"],
            FAILS,
        ),
        (
            &["CA", "CA policyMappings=anyPolicy:1.2.2", "LEAF"],
            ACCEPTED,
        ),
        (&["CA", later, "LEAF"], ACCEPTED),
        (&["CA", later, "CA", "LEAF"], FAILS),
    ]);
}

#[test]
#[ignore = "needs openssl"]
fn the_search_for_a_chain_is_bounded() {
    let mut peer = Chain::new(&[CA, CA, LEAF]).peer();
    let namesake = Chain::new(&[CA, CA]).certificate(1);
    peer.presented.splice(1..1, vec![namesake; 101]);
    peer.expect("too many possible issuers", "namesakes");
}

#[test]
#[ignore = "needs openssl"]
fn the_last_common_name_is_decoded_from_any_string_type() {
    let chain = Chain::new(&[CA]);
    // The masks select T61String, BMPString and UTF8String.
    for mask in ["MASK:0x4", "MASK:0x800", "utf8only"] {
        let config = format!("[req]\ndistinguished_name=req\nstring_mask={mask}");
        std::fs::write(chain.directory.path().join("config"), config).unwrap();
        chain.issue(0, "-config config -utf8 -subj /CN=root/CN=zoë");
        let der = chain.certificate(0);
        assert_eq!(
            Certificate::parse(&der).unwrap().common_name(),
            "zoë",
            "{mask}"
        );
    }
}

/// Parses a certificate with two common names: "first", and a value with this tag and contents.
fn common_name_with(tag: u8, contents: &[u8]) -> Result<String, String> {
    let placeholder = "x".repeat(contents.len());
    let chain = Chain::new(&[CA, &format!("-subj /CN=first/CN={placeholder}")]);
    let mut der = chain.certificate(1).to_vec();
    let from = [&[0x0c, contents.len() as u8], placeholder.as_bytes()].concat();
    let at = der.windows(from.len()).position(|it| it == from).unwrap();
    der[at] = tag;
    der[at + 2..at + from.len()].copy_from_slice(contents);
    let der = der.into();
    let parsed = Certificate::parse(&der).map_err(|error| error.to_string());
    Ok(parsed?.common_name())
}

#[test]
#[ignore = "needs openssl"]
fn an_attribute_that_is_not_a_string_is_accepted_but_is_never_the_common_name() {
    for (tag, contents) in [
        (0x01, &b"\xff"[..]),
        (0x02, b"rootroot"),
        (0x03, b"\x01\x02"),
        (0x04, b"root"),
        (0x06, b"\x2a\x03"),
        (0x17, b"300228000000Z"),
        (0x18, b"20300228000000Z"),
        // A VisibleString, which Go does not decode, and a context-specific tag.
        (0x1a, b"root"),
        (0x93, b"root"),
    ] {
        let found = common_name_with(tag, contents);
        assert_eq!(found.as_deref(), Ok("first"), "{tag:#x}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_malformed_attribute_that_is_not_a_string_is_rejected() {
    for (tag, contents) in [
        (0x01, &b"\x01"[..]),
        (0x02, b"\x00\x01"),
        (0x02, b"123456789"),
        (0x03, b"\x01\x01"),
        (0x06, b"\x80\x03"),
        (0x17, b"300230000000Z"),
        (0x18, b"300228000000Z"),
    ] {
        let why = common_name_with(tag, contents).unwrap_err();
        assert!(why.contains("invalid subject"), "{tag:#x}: {why}");
    }
}
