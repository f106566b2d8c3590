#!/usr/bin/env bash
# The crates x509-cert 0.3.2 and pkcs5 0.8.1 refuse valid certificates and keys that Java's tools write.
#
# - long-path: a CA whose path length is above 255. The crate keeps it in a `u8`.
# - before-1970: a validity that begins in 1969, which UTCTime allows. The crate der has no earlier year than 1970.
# - universal-string: one of the five string types that RFC 5280 allows in a name. der does not know its tag.
# - uuid-extension: a non-critical extension below the arc 2.25 (X.667), whose last number has 128 bits.
# - long-salt: a key that Bouncy Castle encrypts with PBKDF2 and SHA-512 has 64 bytes of salt. pkcs5 has room for 32.
#
# Needs Rust, a JDK, Maven and OpenSSL. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output, with Java 17.0.15:
#   before-1970.der: malformed ASN.1 DER value for UTCTime
#   control.der: read
#   long-path.der: incorrect length for INTEGER
#   universal-string.der: unknown/unsupported ASN.1 DER tag: 0x1c
#   uuid-extension.der: malformed OID
#   control.key: read
#   long-salt.key: incorrect length for OCTET STRING
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
certificate() {
    keytool -genkeypair -keystore store -storepass secret -keyalg EC -alias "$1" -dname "${@:2}" 2>/dev/null
    keytool -exportcert -keystore store -storepass secret -alias "$1" > "$1.der"
}
certificate control CN=a -ext bc:c=ca:true,pathlen:3
certificate long-path CN=a -ext bc:c=ca:true,pathlen:1000
certificate before-1970 CN=a -startdate 1969/12/31 -validity 30000
certificate universal-string 'CN=a,O=#1c0400000061'
certificate uuid-extension CN=a -ext 2.25.329800735698586629295641978511506172918=0500

for jar in bcprov bcutil bcpkix; do
    mvn --quiet --batch-mode dependency:copy -Dartifact=org.bouncycastle:$jar-jdk18on:1.80 -DoutputDirectory=jars >&2
done
cat > Keys.java <<'JAVA'
import java.nio.file.*;
import java.security.KeyPairGenerator;
import org.bouncycastle.jce.provider.BouncyCastleProvider;
import org.bouncycastle.openssl.PKCS8Generator;
import org.bouncycastle.openssl.jcajce.*;

class Keys {
    public static void main(String[] arguments) throws Exception {
        var key = KeyPairGenerator.getInstance("EC").generateKeyPair().getPrivate();
        for (var name : new String[] {"control", "long-salt"}) {
            var cipher = new JceOpenSSLPKCS8EncryptorBuilder(PKCS8Generator.AES_256_CBC)
                .setPRF(name.equals("control") ? PKCS8Generator.PRF_HMACSHA256 : PKCS8Generator.PRF_HMACSHA512)
                .setProvider(new BouncyCastleProvider()).setPassword("secret".toCharArray()).build();
            Files.write(Path.of(name + ".key"), new JcaPKCS8Generator(key, cipher).generate().getContent());
        }
    }
}
JAVA
java -cp 'jars/*' Keys.java
openssl pkcs8 -inform DER -in long-salt.key -passin pass:secret > /dev/null

mkdir src
cat > Cargo.toml <<'TOML'
[package]
name = "valid"
edition = "2024"
[dependencies]
der = "=0.8.3"
pkcs5 = "=0.8.1"
x509-cert = { version = "=0.3.2", default-features = false, features = ["hazmat"] }
[profile.dev]
debug = false
TOML
cat > src/main.rs <<'RUST'
use der::{Decode, asn1::AnyRef};
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::ext::pkix::BasicConstraints;

fn read(name: &str) -> der::Result<()> {
    let bytes = std::fs::read(name).unwrap();
    if name.ends_with(".key") {
        return pkcs5::EncryptionScheme::from_der_partial(AnyRef::from_der(&bytes)?.value()).map(drop);
    }
    // `Raw` is the crate's most lenient profile.
    CertificateInner::<Raw>::from_der(&bytes)?.tbs_certificate().get_extension::<BasicConstraints>().map(drop)
}

fn main() {
    for name in std::env::args().skip(1) {
        println!("{name}: {}", read(&name).map_or_else(|error| error.kind().to_string(), |()| "read".into()));
    }
}
RUST
cargo run --quiet -- *.der *.key | tee seen
[[ $(sed -n 's/: read$//p' seen | xargs) == "control.der control.key" ]]
