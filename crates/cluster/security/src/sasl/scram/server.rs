//! The server side of SCRAM.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest;
use chronik_types::Millis;

use super::message::{attribute, decode, encode, unescape_name};
use super::{Credential, Hash};
use crate::Principal;
use crate::sasl::{Accounts, Failed, Identity, Mechanism, Step, check_authorization};

/// The maximum size of a client message.
const TEXT_BYTES_MAX: usize = 4096;

/// The server's state during one SCRAM login.
#[derive(Debug)]
pub struct Server {
    hash: Hash,
    nonce: u128,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    First,
    Final(Box<Expected>),
    Over,
}

#[derive(Debug)]
struct Expected {
    /// The start of `AuthMessage`: the client's first message and the server's response.
    so_far: String,
    /// The client's GS2 header in base64, which its final message must repeat.
    binding: String,
    nonce: String,
    credential: Credential,
    principal: Principal,
    expires: Option<Millis>,
}

impl Server {
    /// Starts a login. `nonce` must be fresh and unpredictable.
    pub fn new(hash: Hash, nonce: u128) -> Server {
        Server { hash, nonce, stage: Stage::First }
    }

    /// Takes the client's next message.
    ///
    /// # Errors
    /// The proof is wrong, or the message is not a valid SCRAM message.
    pub fn step(&mut self, message: &[u8], accounts: &dyn Accounts) -> Result<Step, Failed> {
        let text = std::str::from_utf8(message).ok().filter(|text| text.len() <= TEXT_BYTES_MAX);
        match (std::mem::replace(&mut self.stage, Stage::Over), text) {
            (Stage::First, Some(text)) => {
                let (expected, answer) = self.first(text, accounts)?;
                self.stage = Stage::Final(Box::new(expected));
                Ok(Step::Answer(answer.into_bytes()))
            }
            (Stage::Final(expected), Some(text)) => self.last(*expected, text),
            (Stage::Over, _) | (_, None) => Err(refused(self.hash)),
        }
    }

    fn first(&self, text: &str, accounts: &dyn Accounts) -> Result<(Expected, String), Failed> {
        let refused = || refused(self.hash);
        // Channel binding is not supported. Over TLS, the server's certificate serves the same purpose.
        let rest = text.strip_prefix("n,").or_else(|| text.strip_prefix("y,")).ok_or_else(refused)?;
        let (authorization, bare) = rest.split_once(',').ok_or_else(refused)?;
        let header = &text[..text.len() - bare.len()];
        let authorization = match authorization {
            "" => String::new(),
            named => named.strip_prefix("a=").and_then(unescape_name).ok_or_else(refused)?,
        };
        let mut fields = bare;
        let user = attribute(&mut fields, "n").and_then(unescape_name).filter(|user| !user.is_empty());
        let user = user.ok_or_else(refused)?;
        accounts.note_claim(&user);
        let nonce = attribute(&mut fields, "r").filter(|nonce| !nonce.is_empty()).ok_or_else(refused)?;
        let by_token = fields.split(',').any(|extension| extension == "tokenauth=true");
        let (credential, principal, expires) = if by_token {
            let token = accounts.token(self.hash, &user).ok_or_else(refused)?;
            (token.credential, Principal { by_token: true, ..token.owner }, Some(token.expires))
        } else {
            check_authorization(&authorization, &user)?;
            let principal = Principal { account: accounts.scram_account(&user), ..Principal::user(&user) };
            (accounts.scram(self.hash, &user), principal, None)
        };
        let nonce = format!("{nonce}{:032x}", self.nonce);
        let answer = format!("r={nonce},s={},i={}", encode(&credential.salt), credential.iterations);
        let so_far = format!("{bare},{answer},");
        let binding = encode(header.as_bytes());
        Ok((Expected { so_far, binding, nonce, credential, principal, expires }, answer))
    }

    fn last(&self, expected: Expected, text: &str) -> Result<Step, Failed> {
        let refused = || refused(self.hash);
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or_else(refused)?;
        let mut fields = without_proof;
        let binding = attribute(&mut fields, "c").ok_or_else(refused)?;
        let nonce = attribute(&mut fields, "r").ok_or_else(refused)?;
        // Some clients prepend their own nonce a second time, so compare only the suffix.
        if binding != expected.binding || !nonce.ends_with(&expected.nonce) {
            return Err(refused());
        }
        let proof = decode(proof).ok_or_else(refused)?;
        let Credential { stored_key, server_key, .. } = &expected.credential;
        let seen = format!("{}{without_proof}", expected.so_far);
        let signature = self.hash.hmac(stored_key, seen.as_bytes());
        if proof.len() != signature.as_ref().len() {
            return Err(refused());
        }
        let client_key: Vec<u8> =
            proof.iter().zip(signature.as_ref()).map(|(proof, mask)| proof ^ mask).collect();
        let hashed = digest::digest(self.hash.digest(), &client_key);
        verify_slices_are_equal(hashed.as_ref(), stored_key).map_err(|_| refused())?;
        let answer = format!("v={}", encode(self.hash.hmac(server_key, seen.as_bytes()).as_ref()));
        let Expected { principal, expires, .. } = expected;
        Ok(Step::Done(Identity { principal, expires }, answer.into_bytes()))
    }
}

/// Returns the error for a failed login. As in Kafka's `SaslServerAuthenticator`, the message does not depend on the
/// cause, so it does not reveal whether the user exists.
fn refused(hash: Hash) -> Failed {
    let mechanism = Mechanism::Scram(hash);
    Failed(format!("Authentication failed: wrong user or password for {mechanism}"))
}
