//! Reads JKS stores. The `jks` crate checks the digest and decrypts keys. The entries are read here, because that
//! crate allocates whatever a damaged length asks for, and needs a password even for a trust store.

use bytes::Buf;
use jks::{common::WHITENER_MESSAGE, decoder::Decoder, keyprotector};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::store::{Chain, Entries, Problem};

const DAMAGED: Problem = Problem::Other("the JKS store is damaged");
const DIGEST_BYTES: usize = 20;
const VERSION: u64 = 2;
const KEY_ENTRY: u64 = 1;
const CERTIFICATE_ENTRY: u64 = 2;

pub(super) fn parse(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Entries, Problem> {
    let (body, mut digest) = bytes.split_at(bytes.len().saturating_sub(DIGEST_BYTES));
    // as in Java, a trust store without a password is read unchecked
    if let Some(password) = password.or(key_password) {
        let mut decoder = Decoder::new(&mut digest);
        decoder.update_digest(&[&utf16(password), WHITENER_MESSAGE, body].concat());
        decoder.verify_digest().map_err(|_| Problem::StorePassword)?;
    }
    let (mut reader, mut entries) = (Reader(body), Entries::default());
    let (_magic, VERSION) = (reader.number(4)?, reader.number(4)?) else { return Err(DAMAGED) };
    for _ in 0..reader.number(4)? {
        let (kind, _alias, _created) = (reader.number(4)?, reader.sized(2)?, reader.number(8)?);
        match kind {
            CERTIFICATE_ENTRY => entries.certificates.push(reader.certificate()?),
            KEY_ENTRY => {
                let encrypted = reader.sized(4)?;
                let chain: Chain =
                    (0..reader.number(4)?).map(|_| reader.certificate()).collect::<Result<_, _>>()?;
                entries.certificates.extend(chain.first().cloned());
                if let Some(password) = key_password {
                    let key = keyprotector::decrypt(encrypted, &utf16(password), <[u8]>::to_vec);
                    entries
                        .keys
                        .push((PrivateKeyDer::Pkcs8(key.map_err(|_| Problem::KeyPassword)?.into()), chain));
                }
            }
            _ => return Err(DAMAGED),
        }
    }
    Ok(entries)
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn number(&mut self, width: usize) -> Result<u64, Problem> {
        self.0.try_get_uint(width).map_err(|_| DAMAGED)
    }

    /// Reads bytes that follow a length of `width` bytes.
    fn sized(&mut self, width: usize) -> Result<&'a [u8], Problem> {
        let length = self.number(width)? as usize;
        self.0.split_off(..length).ok_or(DAMAGED)
    }

    fn certificate(&mut self) -> Result<CertificateDer<'static>, Problem> {
        let _format = self.sized(2)?;
        Ok(self.sized(4)?.to_vec().into())
    }
}
