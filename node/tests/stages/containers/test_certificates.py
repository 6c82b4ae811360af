"""Presents client certificates of many shapes to the image, with OpenSSL as the issuer and the client."""

import socket
import ssl
import struct
import subprocess
import time

import pytest
from image import Image

KEYS = {name: f"ec -pkeyopt ec_paramgen_curve:{name}" for name in ("P-256", "P-384", "P-521")}
LEAF, CA = "basicConstraints=CA:FALSE", "basicConstraints=critical,CA:TRUE"
ANY, POLICY = "extendedKeyUsage=anyExtendedKeyUsage", "certificatePolicies=critical,1.2.3.4"
ADMITTED = {
    "v1": {"extensions": "", "key": "rsa:2048"},
    "v1-below-intermediate": {"extensions": "", "issuer": "intermediate"},
    "any-usage": {"extensions": ANY},
    "critical-policy": {"extensions": f"{LEAF}\n{POLICY}"},
    "p521": {"key": "P-521"},
} | {f"{curve}-{digest}": {"issuer": curve, "digest": digest} for curve in KEYS for digest in ("sha256", "sha384", "sha512")}
REJECTED = {
    "expired-v1": ({"extensions": "", "days": -1}, "InvalidCertValidity"),
    "issued-by-v1": ({"issuer": "old-client"}, "EndEntityUsedAsCa"),
    "issued-by-any-usage": ({"issuer": "any-client"}, "EndEntityUsedAsCa"),
    "server-only": ({"extensions": f"extendedKeyUsage=serverAuth\n{POLICY}"}, "lacks clientAuth"),
    "unknown-extension": ({"extensions": f"{ANY}\n1.2.3=critical,ASN1:NULL"}, "a critical extension is unknown"),
    "qualifier": ({"extensions": "certificatePolicies=critical,@p\n[p]\npolicyIdentifier=1.2.3\nCPS=text"}, "has qualifiers"),
    "sha1": ({"digest": "sha1"}, "the CA must sign with"),
    "rsa1024": ({"key": "rsa:1024"}, "fewer than 2048 bits"),
    "ed448": ({"key": "ed448"}, "whose key is not"),
    "authority": ({"extensions": CA}, "CA:FALSE"),
}
VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)


def issue(directory, name, key="P-256", issuer="P-256", digest="sha256", extensions=LEAF, days=1):
    """Writes NAME.pem with the key and the chain. Without extensions, the certificate is X.509 v1."""

    def openssl(line):
        return subprocess.run(["openssl", *line.split()], cwd=directory, capture_output=True, text=True, check=True)

    openssl(f"req -new -newkey {KEYS.get(key, key)} -nodes -subj /CN={name} -keyout {name}.key -out request")
    # Without key identifiers, which newer versions add by default.
    (directory / "extensions").write_text(f"subjectKeyIdentifier=none\nauthorityKeyIdentifier=none\n{extensions}")
    signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else f"-key {name}.key"
    command = "x509 -req -extfile extensions" if extensions else "x509 -req"
    if not extensions and "-x509v1" in openssl("req -help").stderr:
        command = "req -x509 -x509v1 -config /dev/null"
    chain = openssl(f"{command} -in request {signer} -{digest} -days {days}").stdout
    if issuer and issuer not in KEYS:
        chain += (directory / f"{issuer}.crt").read_text()
    (directory / f"{name}.crt").write_text(chain)
    assert ("Version: 1" in openssl(f"x509 -in {name}.crt -text").stdout) == (not extensions)
    (directory / f"{name}.pem").write_text((directory / f"{name}.key").read_text() + chain)
    return directory / f"{name}.pem"


@pytest.fixture(scope="module")
def authorities(tmp_path_factory):
    """Two sets of issuers with the same names. The broker trusts the first."""
    both = [tmp_path_factory.mktemp("authority") for _ in range(2)]
    for directory in both:
        for curve in KEYS:
            issue(directory, curve, key=curve, issuer=None, extensions=CA)
        issue(directory, "intermediate", extensions=f"{CA}\n{ANY}\n{POLICY}")
        issue(directory, "old-client", extensions="")
        issue(directory, "any-client", extensions=ANY)
    return both


@pytest.fixture
def image(authorities, tmp_path):
    image, trusted = Image(tmp_path), authorities[0]
    image.add("/etc/kafka/secrets/broker.pem", issue(trusted, "broker").read_bytes())
    image.add("/etc/kafka/secrets/ca.pem", b"".join((trusted / f"{curve}.crt").read_bytes() for curve in KEYS))
    stores = {"KAFKA_SSL_KEYSTORE_FILENAME": "broker.pem", "KAFKA_SSL_TRUSTSTORE_FILENAME": "ca.pem"}
    with image.broker(stores | {"KAFKA_ADVERTISED_LISTENERS": "SSL://localhost:9092", "KAFKA_SSL_CLIENT_AUTH": "REQUIRED"}):
        yield image


def is_admitted(certificate, version):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(certificate)
    with socket.create_connection(("127.0.0.1", 9092), 60) as plain:
        try:
            with context.wrap_socket(plain) as stream:
                stream.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))  # ApiVersions
                return bool(stream.recv(4))
        except ssl.SSLError, ConnectionError:
            return False


@pytest.mark.parametrize("name", ADMITTED)
def test_a_shape_that_java_accepts_is_admitted_only_from_a_trusted_issuer(name, authorities, image):
    genuine, foreign = (issue(directory, name, **ADMITTED[name]) for directory in authorities)
    for version in VERSIONS:
        assert is_admitted(genuine, version), image.log.read_text()
        assert not is_admitted(foreign, version)


@pytest.mark.parametrize("name", ADMITTED)
def test_an_admitted_shape_gets_every_other_check(name, authorities, image):
    shape, trusted = ADMITTED[name], authorities[0]
    extensions = shape.get("extensions", LEAF)
    issue(trusted, "same-shape", **shape)
    flaws = [{"days": 0}, {"issuer": "same-shape"}, {"issuer": "old-client"}, {"issuer": None}]
    if extensions not in ("", ANY):
        flaws.append({"extensions": f"{extensions}\nextendedKeyUsage=serverAuth"})
    certificates = [issue(trusted, f"flawed-{at}", **shape | flaw) for at, flaw in enumerate(flaws)]
    # The first is valid for the second in which it was issued.
    time.sleep(1)
    for certificate, flaw in zip(certificates, flaws, strict=True):
        assert not any(is_admitted(certificate, version) for version in VERSIONS), flaw


@pytest.mark.parametrize("name", REJECTED)
def test_the_log_names_the_cause_of_a_rejection(name, authorities, image):
    shape, cause = REJECTED[name]
    certificate = issue(authorities[0], name, **shape)
    assert not any(is_admitted(certificate, version) for version in VERSIONS)
    deadline = time.monotonic() + 20
    while cause not in image.log.read_text():
        assert time.monotonic() < deadline, image.log.read_text()
        time.sleep(0.05)
