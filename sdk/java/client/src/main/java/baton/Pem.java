package baton;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.nio.BufferUnderflowException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Arrays;
import java.util.Base64;
import java.util.HexFormat;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads certificates and private keys from PEM files. The JDK's PEMDecoder is a preview API in Java 25. */
final class Pem {
    private static final Pattern KEY = Pattern.compile("-----BEGIN (RSA |EC |)PRIVATE KEY-----([\\w+/=\\s]+)-----END");
    private static final byte[] VERSION = {2, 1, 0};
    /** The object identifier rsaEncryption, and its null parameter. */
    private static final byte[] RSA = HexFormat.of().parseHex("06092a864886f70d0101010500");
    /** The object identifier id-ecPublicKey. */
    private static final byte[] EC = HexFormat.of().parseHex("06072a8648ce3d0201");

    private static final int SEQUENCE = 0x30;
    private static final int OCTET_STRING = 0x04;
    private static final int EC_PARAMETERS = 0xa0;

    private Pem() {}

    static Certificate[] certificates(byte[] pem) throws GeneralSecurityException {
        Certificate[] found = CertificateFactory.getInstance("X.509")
                .generateCertificates(new ByteArrayInputStream(pem))
                .toArray(Certificate[]::new);
        if (found.length == 0) {
            throw new GeneralSecurityException("expected a PEM certificate");
        }
        return found;
    }

    /** Parses a key in PKCS#8, PKCS#1 or SEC1 format. The JDK reads only PKCS#8, so the others are wrapped in it. */
    static PrivateKey privateKey(byte[] pem, String algorithm) throws GeneralSecurityException {
        Matcher block = KEY.matcher(new String(pem, StandardCharsets.US_ASCII));
        if (!block.find()) {
            throw new InvalidKeySpecException("expected an unencrypted PEM key in PKCS#8, PKCS#1 or SEC1 format");
        }
        try {
            byte[] key = Base64.getMimeDecoder().decode(block.group(2));
            byte[] pkcs8 = switch (block.group(1)) {
                case "RSA " -> der(SEQUENCE, VERSION, der(SEQUENCE, RSA), der(OCTET_STRING, key));
                case "EC " -> der(SEQUENCE, VERSION, der(SEQUENCE, EC, curve(key)), der(OCTET_STRING, key));
                default -> key;
            };
            return KeyFactory.getInstance(algorithm).generatePrivate(new PKCS8EncodedKeySpec(pkcs8));
        } catch (IllegalArgumentException | BufferUnderflowException e) {
            throw new InvalidKeySpecException("the key is damaged", e);
        }
    }

    private static byte[] curve(byte[] sec1) {
        ByteBuffer fields = content(ByteBuffer.wrap(sec1).position(1));
        while (true) {
            int tag = Byte.toUnsignedInt(fields.get());
            ByteBuffer content = content(fields);
            if (tag == EC_PARAMETERS) {
                byte[] curve = new byte[content.remaining()];
                content.get(curve);
                return curve;
            }
        }
    }

    /** Consumes the length and the content of a DER value. */
    private static ByteBuffer content(ByteBuffer in) {
        int length = Byte.toUnsignedInt(in.get());
        if (length > 0x7f) {
            int digits = length & 0x7f;
            for (length = 0; digits > 0; digits--) {
                length = length << 8 | Byte.toUnsignedInt(in.get());
            }
        }
        ByteBuffer content = in.slice().limit(length);
        in.position(in.position() + length);
        return content;
    }

    private static byte[] der(int tag, byte[]... parts) {
        int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.write(tag);
        if (length > 0xff) {
            out.write(0x82);
            out.write(length >> 8);
        } else if (length > 0x7f) {
            out.write(0x81);
        }
        out.write(length);
        Arrays.stream(parts).forEach(out::writeBytes);
        return out.toByteArray();
    }
}
