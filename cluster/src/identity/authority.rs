//! The cluster's CA, created by the first node and shared by all origins.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
    SanType, SerialNumber,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer};

use super::{ClusterId, IdentityError, Subject, failed, random, sha256};

/// Outlasts any hardware, because replacing the CA means creating a new cluster.
const CA_VALIDITY: Duration = Duration::from_secs(20 * 365 * 86_400);

/// Certificates are backdated for nodes whose clocks are behind.
const BACKDATED: Duration = Duration::from_secs(3_600);

/// Maximum size of a certificate request, in bytes. One with a P-256 key has about 250.
pub(super) const REQUEST_MAX: usize = 2_048;

/// The CA's certificate and key.
pub struct Authority {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate request with a verified signature, which proves possession of the key.
pub struct Request {
    public_key: rcgen::PublicKey,
}

impl Request {
    /// Parses and verifies a request (PKCS #10, DER). Only its key is used: the signer chooses the
    /// certificate's subject.
    pub fn read(der: &[u8]) -> Result<Request, IdentityError> {
        if der.len() > REQUEST_MAX {
            return Err(IdentityError::Certificate("the request is too long".into()));
        }
        let request =
            CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(der))
                .map_err(failed)?;
        Ok(Request { public_key: request.public_key })
    }

    /// SHA-256 of the public key, which identifies the requester.
    pub fn key_hash(&self) -> [u8; 32] {
        sha256(self.public_key.der_bytes())
    }
}

impl Authority {
    /// Creates the CA of a new cluster.
    pub fn create(cluster: ClusterId, now: SystemTime) -> Result<Authority, IdentityError> {
        Self::with_key(cluster, KeyPair::generate().map_err(failed)?, now)
    }

    /// Creates the CA of a new cluster with an earlier one's key, from which its secrets derive.
    pub(super) fn succeed(
        cluster: ClusterId,
        key_pem: &str,
        now: SystemTime,
    ) -> Result<Authority, IdentityError> {
        Self::with_key(cluster, KeyPair::from_pem(key_pem).map_err(failed)?, now)
    }

    fn with_key(
        cluster: ClusterId,
        key: KeyPair,
        now: SystemTime,
    ) -> Result<Authority, IdentityError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = name(format!("Headwater cluster {cluster}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        lifetime(&mut params, now, CA_VALIDITY)?;
        let certificate = params.self_signed(&key).map_err(failed)?.der().clone();
        Ok(Authority { certificate, issuer: Issuer::new(params, key) })
    }

    /// Loads a CA from its certificate and key.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Authority, IdentityError> {
        let key = KeyPair::from_pem(key).map_err(failed)?;
        let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(failed)?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(failed)?;
        Ok(Authority { certificate, issuer })
    }

    /// The CA's certificate.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The CA's secret key, as PEM.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate for `subject` with the key in `request`.
    pub fn sign(
        &self,
        request: &Request,
        subject: &Subject,
        now: SystemTime,
        validity: Duration,
    ) -> Result<CertificateDer<'static>, IdentityError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = name(format!("Headwater node {}", subject.node.0));
        let uri = subject.uri().try_into().map_err(failed)?;
        params.subject_alt_names = vec![SanType::URI(uri)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        lifetime(&mut params, now, validity)?;
        let signed = params.signed_by(&request.public_key, &self.issuer).map_err(failed)?;
        Ok(signed.der().clone())
    }
}

/// Creates a certificate request (DER) for `key`.
pub(super) fn request(key: &KeyPair) -> Result<Vec<u8>, IdentityError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = name("Headwater node".into());
    Ok(params.serialize_request(key).map_err(failed)?.der().to_vec())
}

/// Sets the validity period and a random serial number.
fn lifetime(
    params: &mut CertificateParams,
    now: SystemTime,
    validity: Duration,
) -> Result<(), IdentityError> {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(BACKDATED);
    params.not_after = epoch + now.saturating_add(validity);
    params.serial_number = Some(SerialNumber::from_slice(&random::<16>()?));
    Ok(())
}

fn name(common: String) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name
}
