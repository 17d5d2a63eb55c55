//! With TLS, a node sends to and takes from a member only if its certificate names that member.

use config::tls::{Mode, Tls};
use messages::NodeId;
use servers::transport::zeromq::ZeroMq;
use servers::transport::{Lane, SendResult, Transport};
use tls::testing::CertificateAuthority;

use crate::{A, B, PACE, Place, meet, next_within, run};

pub fn name(id: NodeId) -> &'static str {
    if id == A { "a" } else { "b" }
}

/// Opens the transport of a node that believes to have the name `own`. It has the place's secret.
pub fn open(place: &Place, id: NodeId, own: &str, settings: &Tls) -> Box<dyn Transport> {
    let other = if id == A { B } else { A };
    let mut config =
        config::Config { name: own.into(), tls: settings.clone(), ..Default::default() };
    if let Place::Tls(.., secret) = place {
        config.secret = secret.clone().into();
    }
    let encryption =
        tls::NodeTls::watch_credentials(&config).expect("valid").and_then(|tls| tls.for_peers());
    let (listen, peers) =
        (place.address(id).to_string(), [(other, place.address(other).to_string())]);
    let mut transport = ZeroMq::open_with(id, &listen, peers, encryption).expect("opened");
    transport.learn_name(other, name(other));
    Box::new(transport)
}

/// Waits until A has refused B's connections and says `why` it has none to B. No frame may pass.
async fn stays_out(authority: &CertificateAuthority, own: &str, settings: &Tls, why: &str) {
    let place = Place::zeromq();
    let mut a = open(&place, A, "a", &authority.settings(authority.member("a")));
    let mut b = open(&place, B, own, settings);
    while a.counts().unnamed < 6
        || !a.link_failure(B).is_some_and(|it| it.to_string().contains(why))
    {
        assert_eq!(a.send(B, Lane::Control, b"secret".to_vec()), SendResult::Dropped);
        assert_eq!(b.send(A, Lane::Control, b"forged".to_vec()), SendResult::Dropped);
        assert_eq!(next_within(&mut *a, PACE).await, None);
        assert_eq!(next_within(&mut *b, PACE).await, None);
    }
}

#[test]
fn the_certificate_of_another_member_is_refused() {
    let ours = CertificateAuthority::default();
    run(stays_out(&ours, "c", &ours.settings(ours.member("c")), "does not name b.raft.internal"));
}

#[test]
fn a_certificate_of_another_authority_is_refused() {
    let (ours, theirs) = (CertificateAuthority::default(), CertificateAuthority::default());
    let both = [&ours, &theirs].map(|authority| std::fs::read(authority.file()).unwrap());
    std::fs::write(theirs.file(), both.concat()).unwrap(); // so that it is A that refuses
    run(stays_out(&ours, "b", &theirs.settings(theirs.member("b")), "signed by an unknown CA"));
}

#[test]
fn a_node_without_tls_is_refused() {
    run(stays_out(&CertificateAuthority::default(), "b", &Tls::default(), "closes the connection"));
}

#[test]
fn nodes_in_neighbouring_modes_understand_each_other() {
    let ours = CertificateAuthority::default();
    for modes in [Mode::Off, Mode::Allowed, Mode::Preferred, Mode::Required].windows(2) {
        run(async {
            let place = Place::zeromq();
            let [mut a, mut b] = [(A, modes[0]), (B, modes[1])].map(|(id, peers)| {
                open(&place, id, name(id), &Tls { peers, ..ours.settings(ours.member(name(id))) })
            });
            meet(&mut *a, B, &mut *b, Lane::Log).await;
            meet(&mut *b, A, &mut *a, Lane::Log).await;
        });
    }
}
