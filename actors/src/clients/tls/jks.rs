//! Reads JKS stores. The `jks` crate checks the digest and decrypts keys. The entries are read here, because
//! that crate allocates whatever a damaged length asks for, and needs a password even for a trust store.

use bytes::Buf;
use jks::{common::WHITENER_MESSAGE, decoder::Decoder, keyprotector};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::store::{Chain, Entries, Problem};

const DAMAGED: Problem = Problem::Other("the JKS store is damaged");
const DIGEST_BYTES: usize = 20;
const VERSION: u64 = 2;
const KEY_ENTRY: u64 = 1;
const CERTIFICATE_ENTRY: u64 = 2;

/// Parses a store. Its private keys are decrypted only if there is a `key_password`.
pub(super) fn parse(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Entries, Problem> {
    let (body, mut digest) = bytes.split_at(bytes.len().saturating_sub(DIGEST_BYTES));

    // As in Java, a trust store without a password is read unchecked.
    if let Some(password) = password.or(key_password) {
        let mut decoder = Decoder::new(&mut digest);
        decoder.update_digest(&[&utf16(password), WHITENER_MESSAGE, body].concat());
        decoder.verify_digest().map_err(|_| Problem::StorePassword)?;
    }

    let mut reader = Reader(body);
    let _magic = reader.number(4)?;
    if reader.number(4)? != VERSION {
        return Err(DAMAGED);
    }

    let mut entries = Entries::default();
    let count = reader.number(4)?;
    for _ in 0..count {
        let kind = reader.number(4)?;
        let _alias = reader.sized(2)?;
        let _created = reader.number(8)?;

        match kind {
            CERTIFICATE_ENTRY => entries.certificates.push(reader.certificate()?),
            KEY_ENTRY => {
                let encrypted = reader.sized(4)?;
                let chain = reader.chain()?;

                entries.certificates.extend(chain.first().cloned());
                if let Some(password) = key_password {
                    entries.keys.push((decrypt_key(encrypted, password)?, chain));
                }
            }
            _ => return Err(DAMAGED),
        }
    }
    Ok(entries)
}

fn decrypt_key(encrypted: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, Problem> {
    match keyprotector::decrypt(encrypted, &utf16(password), <[u8]>::to_vec) {
        Ok(key) => Ok(PrivateKeyDer::Pkcs8(key.into())),
        Err(_) => Err(Problem::KeyPassword),
    }
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The unread bytes of a store.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Reads a big-endian number of `width` bytes.
    fn number(&mut self, width: usize) -> Result<u64, Problem> {
        self.0.try_get_uint(width).map_err(|_| DAMAGED)
    }

    /// Reads bytes that follow a length of `width` bytes.
    fn sized(&mut self, width: usize) -> Result<&'a [u8], Problem> {
        let length = self.number(width)? as usize;
        self.0.split_off(..length).ok_or(DAMAGED)
    }

    /// Reads a count and that many certificates.
    fn chain(&mut self) -> Result<Chain, Problem> {
        let count = self.number(4)?;

        let mut chain = Chain::new();
        for _ in 0..count {
            chain.push(self.certificate()?);
        }
        Ok(chain)
    }

    fn certificate(&mut self) -> Result<CertificateDer<'static>, Problem> {
        let _format = self.sized(2)?;
        Ok(self.sized(4)?.to_vec().into())
    }
}
