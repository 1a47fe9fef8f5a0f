//! The encryption of backups: AES-256-GCM, with a key for each file that HKDF-SHA256 derives from the operator's key, a random
//! salt and the file's path. So a file is of no use under another name. The nonce counts the messages of a file.
//!
//! ```text
//! a manifest:  "SRTMENC1"  fingerprint of the key [8]  salt [32]  one message
//! a layer:     a frame with the salt, then a frame for each message
//! a message:   ciphertext  tag [16]
//! ```
//!
//! A layer cannot be cut short unnoticed, because the manifest has its size.

use super::layer::Damaged;
use anyhow::{Context, bail, ensure};
use proto::{Rng, SystemRng};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{hkdf, hmac};
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

const MAGIC: &[u8] = b"SRTMENC1";
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const FINGERPRINT_BYTES: usize = 8;
const SALT_BYTES: usize = 32;
pub const TAG_BYTES: usize = 16;
const SECRET_BYTES_MIN: usize = 32;
const FILE_BYTES_MAX: u64 = 16 << 10;

/// It has no `Debug`, so that no log can show it.
#[derive(Clone)]
pub struct Key(Arc<[u8]>);

impl Key {
    /// # Errors
    /// When the file cannot be read, or is too short or too long for a key.
    pub fn read(file: &Path) -> anyhow::Result<Key> {
        let mut bytes = Vec::new();
        let read = std::fs::File::open(file).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        read.with_context(|| format!("cannot read the key file {}", file.display()))?;
        let secret = secret_in(&bytes);
        ensure!(
            secret.len() >= SECRET_BYTES_MIN && bytes.len() as u64 <= FILE_BYTES_MAX,
            "the key file {} must have {SECRET_BYTES_MIN} to {FILE_BYTES_MAX} random characters or bytes; \
             `openssl rand -hex 32` makes such a key",
            file.display()
        );
        Ok(Key(secret.into()))
    }

    /// It tells keys apart, and is no secret.
    pub fn fingerprint(&self) -> Vec<u8> {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), b"seriatim backup key fingerprint");
        tag.as_ref()[..FINGERPRINT_BYTES].to_vec()
    }

    /// The salt and the cipher of a new file.
    pub fn new_cipher(&self, path: &str) -> ([u8; SALT_BYTES], Cipher) {
        let mut salt = [0; SALT_BYTES];
        SystemRng.fill(&mut salt);
        (salt, self.cipher(&salt, path))
    }

    pub fn cipher(&self, salt: &[u8], path: &str) -> Cipher {
        let (secret, purpose) = (hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0), [MAGIC, path.as_bytes()]);
        let key = secret.expand(&purpose, &AES_256_GCM).expect("HKDF gives far more than one key");
        Cipher { key: LessSafeKey::new(UnboundKey::from(key)), messages_count: 0 }
    }
}

/// What editors, shells and password managers do to a text does not change the key: its encoding, a byte order mark, white
/// space and the case of hexadecimal digits. A file that is no text counts as it is.
fn secret_in(file: &[u8]) -> Vec<u8> {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(file);
    let text = text.split_whitespace().collect::<String>();
    if has_errors || text.chars().any(char::is_control) {
        return file.to_vec();
    }
    let is_hexadecimal = text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hexadecimal { text.to_ascii_lowercase().into_bytes() } else { text.into_bytes() }
}

/// Encrypts or decrypts the messages of one file, in their order.
pub struct Cipher {
    key: LessSafeKey,
    messages_count: u64,
}

impl Cipher {
    pub fn encrypt(&mut self, mut message: Vec<u8>) -> Vec<u8> {
        let nonce = self.next_nonce();
        self.key.seal_in_place_append_tag(nonce, Aad::empty(), &mut message).expect("no message has 64 GiB");
        message
    }

    pub fn decrypt(&mut self, path: &str, mut message: Vec<u8>) -> Result<Vec<u8>, Damaged> {
        let nonce = self.next_nonce();
        let plain = self.key.open_in_place(nonce, Aad::empty(), &mut message);
        let length = plain.map_err(|_| Damaged::file(path, "it fails authentication"))?.len();
        message.truncate(length);
        Ok(message)
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&self.messages_count.to_le_bytes());
        self.messages_count += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

pub fn encrypt_manifest(key: Option<&Key>, path: &str, plain: Vec<u8>) -> Vec<u8> {
    let Some(key) = key else { return plain };
    let (salt, mut cipher) = key.new_cipher(path);
    [MAGIC, &key.fingerprint()[..], &salt[..], &cipher.encrypt(plain)[..]].concat()
}

/// # Errors
/// `Damaged`, or else the key is missing or wrong. With a key, a plain manifest is refused: anybody could have written it.
pub fn decrypt_manifest(key: Option<&Key>, path: &str, file: &[u8]) -> anyhow::Result<Vec<u8>> {
    let (key, rest) = match (key, file.strip_prefix(MAGIC)) {
        (None, None) => return Ok(file.to_vec()),
        (None, Some(_)) => bail!("the key is missing: {path} is encrypted, so name its key with --key-file"),
        (Some(_), None) if file.starts_with(GZIP_MAGIC) => {
            bail!("{path} is not encrypted, but a key was given; encrypted backups need a destination of their own")
        }
        (Some(key), Some(rest)) if rest.len() >= FINGERPRINT_BYTES + SALT_BYTES => (key, rest),
        (Some(_), _) => return Err(Damaged::file(path, "it has no valid header").into()),
    };
    let (fingerprint, rest) = rest.split_at(FINGERPRINT_BYTES);
    let (salt, message) = rest.split_at(SALT_BYTES);
    let plain = key.cipher(salt, path).decrypt(path, message.to_vec());
    let is_right = plain.is_ok() || key.fingerprint() == fingerprint;
    ensure!(is_right, "the key is wrong: {path} was encrypted with another one, and a destination has only one key");
    Ok(plain?)
}
