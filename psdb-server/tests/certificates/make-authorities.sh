#!/bin/sh
# Makes the authorities for tests/server/authorities.rs with OpenSSL 3. Their keys protect nothing.
set -eu
cd "$(dirname "$0")"

# authority NAME KEY SUBJECT KEY_IDENTIFIER [OPTION ...]
authority() {
    name=$1 key=$2 subject=$3 identifier=$4
    shift 4
    openssl req -x509 -config /dev/null -days 36500 -key "$key-key.pem" -out "$name.pem" \
        -utf8 -multivalue-rdn -subj "$subject" -addext basicConstraints=critical,CA:TRUE \
        -addext "subjectKeyIdentifier=$identifier" -addext authorityKeyIdentifier=none "$@"
}

# Keys as PKCS #1, as SEC 1 after the parameters of the curve, and as PKCS #8.
openssl genrsa -traditional -out rsa-key.pem 2048
openssl ecparam -genkey -name prime256v1 -out p256-key.pem
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out p384-key.pem
openssl genpkey -algorithm ED25519 -out ed25519-key.pem

authority rsa rsa '/DC=org/DC=example/OU=One/OU=Two/CN=Root' 01:01:01:01
authority p256 p256 '/C=DE/O=Müller+OU=IT/emailAddress=ca@example.org' 02:02:02:02 \
    -addext keyUsage=critical,keyCertSign,cRLSign
authority p384 p384 '/CN=Another authority' 04:04:04:04
authority ed25519 ed25519 '/CN=No key identifier' none
authority no-usage p384 '/CN=Signs no certificates' hash -addext keyUsage=digitalSignature
authority limited p384 '/CN=Limited' hash -addext 'nameConstraints=permitted;DNS:example.org'

# Keys that cannot be used.
openssl pkey -in p384-key.pem -aes128 -passout pass:secret -out encrypted-key.pem
openssl ec -in p384-key.pem -aes128 -passout pass:secret -out encrypted-sec1-key.pem
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521 -out p521-key.pem
openssl ecparam -name secp256k1 -genkey -out secp256k1-key.pem
