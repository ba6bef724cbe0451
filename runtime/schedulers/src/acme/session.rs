//! Executes the calls of one job, and keeps the keys and connections between them.

use super::account::StoredAccount;
use super::ca::{Ca, RenewalInfo};
use super::error::{of_instance, of_library, protocol, refusal};
use super::{certificate, self_check, store};
use crate::instance::Instance;
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType,
    Identifier, NewAccount, NewOrder, Order,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use tepui_acme::{
    Authorization, CaCall, Call, Directory, Error, OrderState, OrderStatus, Renewal, Reply,
};
use tepui_apps::Services;
use tepui_http::excerpt;
use tepui_security::certificates::{Key, from_pem, to_pem};
use tepui_security::secrets::{ACME_ACCOUNT_SECRET, Value};

const IN_ORDER: &str = "an earlier call of the job has provided this";

#[derive(Default)]
pub struct Session {
    stored: Option<StoredAccount>,
    ca: Option<Ca>,
    /// Where the CA has its renewal information.
    renewal_url: Option<String>,
    account: Option<Account>,
    order: Option<OpenOrder>,
}

struct OpenOrder {
    order: Order,
    domain: String,
    key: Key,
    signing_request: Vec<u8>,
    /// The chain and the private key, once the certificate is issued.
    pem: Option<String>,
}

impl Session {
    pub async fn execute(
        &mut self,
        instance: &Instance<Services>,
        call: Call,
    ) -> Result<Reply, Error> {
        match call {
            Call::Read(query) => {
                let reading = instance.read(move |services, now| query.answer(services, now));
                return reading.await.map_err(of_instance);
            }
            Call::Change(change) => {
                let prepare =
                    move |services: &Services, now| change.into_request(services, now).map_err(Err);
                instance
                    .ask_prepared(prepare)
                    .await
                    .map_err(of_instance)??;
            }
            Call::ReadAccount => {
                let value = store::read_account(instance).await?;
                self.stored = value.and_then(|value| serde_json::from_slice(&value.0).ok());
                let directory = self.stored.as_ref().map(|stored| stored.directory.clone());
                return Ok(Reply::StoredAccount(directory));
            }
            Call::StoreAccount => {
                let created = self.stored.as_ref().expect(IN_ORDER);
                let value = serde_json::to_vec(created).expect("plain data");
                store::write(instance, ACME_ACCOUNT_SECRET, &value).await?;
                tracing::info!("created the ACME account {}", excerpt(&created.url));
            }
            Call::ReadCertificate(domain) => {
                let stored = store::read_certificate(instance, &domain).await?;
                return Ok(Reply::StoredCertificate(stored));
            }
            Call::StoreCertificate(domain) => {
                let pem = self.order.as_ref().and_then(|order| order.pem.clone());
                let name = store::secret_name(&domain)?;
                store::write(instance, &name, pem.expect(IN_ORDER).as_bytes()).await?;
            }
            Call::Resolve(name, port) => {
                return Ok(Reply::Addresses(self_check::resolve(&name, port).await));
            }
            Call::Fetch {
                domain,
                addresses,
                thumbprint,
            } => {
                let results = self_check::fetch(&domain, &addresses, &thumbprint).await;
                return Ok(Reply::Fetched(results));
            }
            Call::SelectCa(acme) => self.ca = Some(Ca::new(&acme).await?),
            Call::Ca(call) => return self.ask_ca(call).await,
        }
        Ok(Reply::Done)
    }

    async fn ask_ca(&mut self, call: CaCall) -> Result<Reply, Error> {
        let ca = self.ca.clone().expect(IN_ORDER);
        let mut authorizations = Vec::new();
        match call {
            CaCall::ReadDirectory => return self.read_directory(&ca).await,
            CaCall::ReadRenewal(id) => return self.read_renewal(&ca, &id).await,
            CaCall::OpenAccount => return self.open_account(&ca).await,
            CaCall::CreateAccount(email) => return self.create_account(&ca, email).await,
            CaCall::UpdateAccount(email) => {
                let contact = email.map(|email| format!("mailto:{email}"));
                let contacts = Vec::from_iter(contact.as_deref());
                let account = self.account.as_ref().expect(IN_ORDER);
                account
                    .update_contacts(&contacts)
                    .await
                    .map_err(of_library)?;
                return Ok(Reply::Done);
            }
            CaCall::Download => return self.order().download().await,
            CaCall::CreateOrder { domain, replaces } => self.create_order(domain, replaces).await?,
            CaCall::Poll => {
                self.order().order.refresh().await.map_err(of_library)?;
            }
            CaCall::ReadAuthorizations => authorizations = self.order().authorizations().await?,
            CaCall::StartChallenge(index) => self.order().start_challenge(index).await?,
            CaCall::Finalize => {
                let open = self.order();
                let finalizing = open.order.finalize_csr(&open.signing_request);
                finalizing.await.map_err(of_library)?;
            }
        }
        let state = self.order().order.state();
        Ok(Reply::Order(OrderState {
            status: match state.status {
                instant_acme::OrderStatus::Pending => OrderStatus::Pending,
                instant_acme::OrderStatus::Ready => OrderStatus::Ready,
                instant_acme::OrderStatus::Processing => OrderStatus::Processing,
                instant_acme::OrderStatus::Valid => OrderStatus::Valid,
                instant_acme::OrderStatus::Invalid => OrderStatus::Invalid,
            },
            error: state.error.as_ref().map(refusal),
            authorizations,
            retry_after: ca.requested_pause(),
        }))
    }

    fn order(&mut self) -> &mut OpenOrder {
        self.order.as_mut().expect(IN_ORDER)
    }

    async fn read_directory(&mut self, ca: &Ca) -> Result<Reply, Error> {
        let directory = ca.directory().await?;
        let terms = directory.meta.terms_of_service.as_ref();
        self.renewal_url = directory.renewal_info;
        Ok(Reply::Directory(Directory {
            terms: excerpt(terms.unwrap_or(&ca.directory_url)),
            requires_external_account: directory.meta.external_account_required,
            has_renewal_info: self.renewal_url.is_some(),
        }))
    }

    async fn read_renewal(&mut self, ca: &Ca, id: &str) -> Result<Reply, Error> {
        let url = self.renewal_url.as_ref().expect(IN_ORDER);
        let url = format!("{}/{id}", url.trim_end_matches('/'));
        let info: RenewalInfo = ca.get(&url).await?;
        Ok(Reply::Renewal(Renewal {
            window: info.window()?,
            explanation: info.explanation_url.as_deref().map(excerpt),
            retry_after: ca.requested_pause(),
        }))
    }

    async fn open_account(&mut self, ca: &Ca) -> Result<Reply, Error> {
        let stored = self.stored.as_ref().expect(IN_ORDER);
        let key = PrivatePkcs8KeyDer::from(stored.key.0.clone());
        let builder = ca.account_builder();
        let opening = builder.from_parts(stored.url.clone(), key, stored.directory.clone());
        let account = self.account.insert(opening.await.map_err(of_library)?);
        Ok(Reply::Thumbprint(account.key_thumbprint().to_owned()))
    }

    async fn create_account(&mut self, ca: &Ca, email: Option<String>) -> Result<Reply, Error> {
        let contact = email.map(|email| format!("mailto:{email}"));
        let contacts = Vec::from_iter(contact.as_deref());
        let new = NewAccount {
            contact: &contacts,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let directory = ca.directory_url.clone();
        let creating = ca.account_builder().create(&new, directory.clone(), None);
        let (account, credentials) = creating.await.map_err(of_library)?;
        self.stored = Some(StoredAccount {
            directory,
            url: account.id().to_owned(),
            key: Value(credentials.private_key().secret_pkcs8_der().to_vec()),
        });
        Ok(Reply::Thumbprint(account.key_thumbprint().to_owned()))
    }

    async fn create_order(
        &mut self,
        domain: String,
        replaces: Option<String>,
    ) -> Result<(), Error> {
        let cannot_sign = |why: String| Error::Invalid(format!("cannot create a key: {why}"));
        let key = Key::generate().map_err(|why| cannot_sign(why.to_string()))?;
        let signing_request = certificate::signing_request(&domain, &key)
            .map_err(|why| cannot_sign(why.to_string()))?;
        let identifiers = [Identifier::Dns(domain.clone())];
        let mut new = NewOrder::new(&identifiers);
        if let Some((issuer, serial)) = replaces.as_ref().and_then(|id| id.split_once('.')) {
            new = new.replaces(CertificateIdentifier {
                authority_key_identifier: issuer.into(),
                serial: serial.into(),
            });
        }
        let account = self.account.as_ref().expect(IN_ORDER);
        let order = account.new_order(&new).await.map_err(of_library)?;
        self.order = Some(OpenOrder {
            order,
            domain,
            key,
            signing_request,
            pem: None,
        });
        Ok(())
    }
}

impl OpenOrder {
    async fn authorizations(&mut self) -> Result<Vec<Authorization>, Error> {
        let mut all = Vec::new();
        let mut authorizations = self.order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let authorization = authorization.map_err(of_library)?;
            let challenges = &authorization.challenges;
            let http = challenges
                .iter()
                .find(|one| one.r#type == ChallengeType::Http01);
            all.push(Authorization {
                is_pending: authorization.status == AuthorizationStatus::Pending,
                is_started: http.map(|challenge| challenge.status != ChallengeStatus::Pending),
                error: challenges
                    .iter()
                    .find_map(|one| one.error.as_ref())
                    .map(refusal),
            });
        }
        Ok(all)
    }

    async fn start_challenge(&mut self, index: usize) -> Result<(), Error> {
        // The order has kept the authorizations, so these are no requests.
        let mut authorizations = self.order.authorizations();
        for _ in 0..index {
            authorizations.next().await;
        }
        let authorization = authorizations.next().await.expect(IN_ORDER);
        let mut authorization = authorization.map_err(of_library)?;
        let mut challenge = authorization
            .challenge(ChallengeType::Http01)
            .expect(IN_ORDER);
        match challenge.set_ready().await {
            // A successful response can have the challenge's error, which the authorization shows
            // too. A rejected nonce also ends up here, and leaves the challenge as it was.
            Ok(()) | Err(instant_acme::Error::Api(_)) => Ok(()),
            Err(error) => Err(of_library(error)),
        }
    }

    async fn download(&mut self) -> Result<Reply, Error> {
        let chain = self.order.certificate().await.map_err(of_library)?;
        // Keep only the certificates, in case the CA has added a key (RFC 8555, section 11.4).
        let chain = from_pem(&chain.unwrap_or_default()).map_err(protocol)?;
        match certificate::parse(&chain[0], &self.domain) {
            Some((certificate, public_key)) if public_key == self.key.public() => {
                self.pem = Some(to_pem(&chain) + &self.key.to_pem());
                Ok(Reply::Issued(certificate))
            }
            _ => Err(protocol("its certificate is for another domain or key")),
        }
    }
}
