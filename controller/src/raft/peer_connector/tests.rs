//! Tests which controllers are let in by their signatures.

use super::*;
use node::access::{JavaSignature, Keys};
use node::remoting::Signing;
use node::tls::Tls;

const HERE: &str = "10.0.0.2:1";

fn connector(secret: &str) -> PeerConnector {
    let secret = Secret::fixed("controllers", Keys::only(secret), JavaSignature::Refused);
    PeerConnector {
        group: "group1".to_owned(),
        options: Tls::default().with_secret(Some(secret.clone())).unwrap().client_options(Signing::Mutual),
        wanted: Some(secret),
        names: vec!["published:1".to_owned()],
    }
}

/// The answer to a call that `from` signs with a challenge of `to`.
fn call(from: &PeerConnector, to: &mut VerifyingInterceptor, receiver: u64) -> Result<Request<()>, Status> {
    let refusal = to.call(Request::new(())).expect_err("unsigned");
    let challenge = refusal.metadata().get(CHALLENGE_FIELD).expect("a challenge").to_str().unwrap().to_owned();
    to.call(signed(from, challenge, receiver))
}

fn signed(from: &PeerConnector, challenge: String, receiver: u64) -> Request<()> {
    signed_for(from, challenge, Destination { receiver, dialled: "c2:1".into(), reached: HERE.into() })
}

fn signed_for(from: &PeerConnector, challenge: String, to: Destination) -> Request<()> {
    let mut request = Request::new(());
    request.extensions_mut().insert(LocalAddress(HERE.parse().unwrap()));
    SigningInterceptor(from.sign(challenge, to).map(Arc::new)).call(request).unwrap()
}

#[test]
fn a_program_at_another_address_gains_nothing_by_passing_a_challenge_on() {
    let here = VerifyingInterceptor::new(connector("12345678"));
    let through = |dialled: &str| {
        let to = Destination { receiver: 2, dialled: dialled.into(), reached: "10.0.0.66:1".into() };
        signed_for(&connector("12345678"), here.challenges.make(node::clock::monotonic_ms()), to)
    };
    assert!(here.check(&mut through("former:1")).unwrap_err().contains("it was meant for former:1"));
    let mut changed = through("former:1");
    changed.metadata_mut().insert(REACHED_FIELD, MetadataValue::from_static(HERE));
    assert!(here.check(&mut changed).unwrap_err().contains("does not fit"));
    assert_eq!(here.check(&mut through("published:1")), Ok(()));
}

#[test]
fn a_controller_without_the_secret_is_refused() {
    let mut checking = VerifyingInterceptor::new(connector("12345678"));
    let opened = call(&connector("12345678"), &mut checking, 2).expect("let in");
    assert!(check_receiver(&opened, 2).is_ok());
    assert!(check_receiver(&opened, 3).is_err(), "passed on to another controller");
    assert!(call(&connector("12345679"), &mut checking, 2).is_err());
    assert!(call(&PeerConnector { options: ClientOptions::default(), ..connector("") }, &mut checking, 2).is_err());
    assert!(call(&PeerConnector { group: "group2".to_owned(), ..connector("12345678") }, &mut checking, 2).is_err());
    let mut open = VerifyingInterceptor::new(PeerConnector { wanted: None, ..connector("12345678") });
    assert!(check_receiver(&open.call(Request::new(())).expect("let in"), 2).is_ok());
}

#[test]
fn an_overheard_signature_opens_no_second_stream() {
    let (mut here, mut elsewhere) =
        (VerifyingInterceptor::new(connector("12345678")), VerifyingInterceptor::new(connector("12345678")));
    let challenge = here.challenges.make(node::clock::monotonic_ms());
    assert!(elsewhere.call(signed(&connector("12345678"), challenge.clone(), 2)).is_err());
    assert!(here.call(signed(&connector("12345678"), challenge.clone(), 2)).is_ok());
    assert!(here.call(signed(&connector("12345678"), challenge, 2)).is_err());
}
