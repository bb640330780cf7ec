//! Tests of peers that are addressed by hostname.

use super::*;
use crate::net::frame::MemberAddress;
use crate::net::peer::resolve::Route;

const NAME: &str = "peer.example:4";

/// Member 9, which dials member 1 by hostname. The returned sender supplies lookup results, and the
/// receiver signals the start of each lookup.
fn links_by_name() -> (Links, mpsc::Sender<Result<SocketAddr, &'static str>>, mpsc::Receiver<()>) {
    let (answer, answers) = mpsc::channel::<Result<SocketAddr, &'static str>>();
    let (begin, begun) = mpsc::channel();
    let answers = std::sync::Mutex::new(answers);
    let mut links = Links::new(identity(9), 20);
    links.resolver = Resolver::with(move |name| {
        assert_eq!(name, NAME);
        begin.send(()).unwrap();
        let found = answers.lock().unwrap().recv_timeout(TIMEOUT).unwrap();
        found.map(|address| vec![address]).map_err(std::io::Error::other)
    });
    let mut members = configuration(&[(1, "127.0.0.1:1".parse().unwrap())]);
    members.members[0].peer_address = NAME.to_owned();
    links.set_members(&members);
    (links, answer, begun)
}

#[test]
fn a_name_is_resolved_in_the_background_and_after_each_failure() {
    let mut pair = Pair::usual();
    let (links, answer, begun) = links_by_name();
    pair.dialler = links;
    pair.step();
    begun.recv_timeout(TIMEOUT).unwrap();
    // The lookup blocks, but the links keep running and start no second lookup.
    let start_ms = pair.now_ms();
    pair.run(|pair| pair.now_ms() > start_ms + 100);
    assert!(begun.try_recv().is_err());
    assert_eq!(pair.dialler.report()[0].state, "disconnected");
    // First the name server fails, then it returns an address where no process listens.
    answer.send(Err("no such name")).unwrap();
    pair.run(|_| begun.try_recv().is_ok());
    let said: Vec<_> = pair.dialler.warnings.texts().collect();
    assert_eq!(said, ["cannot resolve peer.example:4: no such name"]);
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    let nobody = free.local_addr().unwrap();
    drop(free);
    answer.send(Ok(nobody)).unwrap();
    pair.run(|_| begun.try_recv().is_ok());
    answer.send(Ok(pair.address)).unwrap();
    pair.run(|pair| pair.is_up(1) && pair.is_up(9));
    // The peer may have moved, so its name is looked up again.
    let connection = pair.connection(Purpose::Consensus);
    pair.ring.close(connection);
    pair.run(|_| begun.try_recv().is_ok());
    pair.events.clear();
    answer.send(Ok(pair.address)).unwrap();
    pair.run(|pair| pair.is_up(1) && pair.is_up(9));
}

#[test]
fn all_addresses_of_a_name_are_tried_before_it_is_looked_up_again() {
    let mut pair = Pair::usual();
    let (mut links, _answer, _begun) = links_by_name();
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    let found = vec![free.local_addr().unwrap(), pair.address];
    drop(free);
    let (begin, begun) = mpsc::channel();
    links.resolver = Resolver::with(move |_| {
        begin.send(()).unwrap();
        Ok(found.clone())
    });
    pair.dialler = links;
    pair.run(|pair| pair.is_up(1) && pair.is_up(9));
    assert_eq!(begun.try_iter().count(), 1);
}

#[test]
fn the_answer_for_a_member_that_has_moved_on_is_dropped() {
    let mut pair = Pair::usual();
    let (links, answer, begun) = links_by_name();
    pair.dialler = links;
    pair.step();
    begun.recv_timeout(TIMEOUT).unwrap();
    // Meanwhile, the configuration changes to the correct address.
    pair.dialler.set_members(&configuration(&[(1, pair.address)]));
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    answer.send(Ok(free.local_addr().unwrap())).unwrap();
    pair.run(|pair| pair.is_up(1) && pair.is_up(9));
}

#[test]
fn an_address_is_taken_as_it_is() {
    let resolver = Resolver::with(|name| panic!("{name}"));
    for literal in ["127.0.0.1:7", "[::1]:7", "[fe80::1]:15001"] {
        let mut route = Route::new(literal);
        for _ in 0..2 {
            let next = route.next(&resolver, MemberId(1), Purpose::Consensus).unwrap();
            assert!(matches!(next, Next::Dial(address) if address.to_string() == literal));
        }
    }
    assert!(resolver.take_answer().is_none());
}

#[test]
fn the_machine_itself_is_found_by_its_name() {
    let resolver = Resolver::new();
    let mut route = Route::new("localhost:7");
    let next = route.next(&resolver, MemberId(1), Purpose::Consensus).unwrap();
    assert!(matches!(next, Next::Wait));
    let start = Instant::now();
    let answer = loop {
        assert!(start.elapsed() < TIMEOUT);
        match resolver.take_answer() {
            Some(answer) => break answer,
            None => std::thread::yield_now(),
        }
    };
    let found = answer.found.unwrap();
    assert!(found.iter().all(|address| address.ip().is_loopback() && address.port() == 7));
    route.on_found(found);
    let next = route.next(&resolver, MemberId(1), Purpose::Consensus).unwrap();
    assert!(matches!(next, Next::Dial(_)));
}

/// Member 9 has learned that member 1 is at 127.0.0.1, at the port of `learned`. DNS has `in_dns`.
fn links_with_learned(learned: SocketAddr, in_dns: Option<SocketAddr>) -> Links {
    let mut links = Links::new(identity(9), 20);
    links.resolver = Resolver::with(move |_| Ok(in_dns.into_iter().collect()));
    links.introduce(MemberId(1), &format!("peer.example:{}", learned.port()));
    links.peers[0].introduced_at = Some(learned.ip());
    links
}

#[test]
fn a_learned_address_needs_no_dns_and_is_forgotten_with_its_link() {
    let mut pair = Pair::usual();
    pair.dialler = links_with_learned(pair.address, None);
    pair.run(|pair| pair.dialler.peers[0].consensus.open().is_some());
    // The hint has served its purpose, so these come from the link.
    let ip = pair.address.ip();
    let both = [("slot-9.example".to_owned(), ip), ("peer.example".to_owned(), ip)];
    pair.run(|pair| pair.dialler.learned_hosts() == both);
    let connection = pair.connection(Purpose::Consensus);
    pair.ring.close(connection);
    pair.run(|pair| pair.is_down(9));
    assert_eq!(pair.dialler.learned_hosts(), []);
}

#[test]
fn dns_is_used_if_another_process_answers_at_the_learned_address() {
    let (mut other, mut pair) = (Pair::new(identity(2), identity(8), &[2, 9]), Pair::usual());
    pair.dialler = links_with_learned(other.address, Some(pair.address));
    let start = Instant::now();
    while !pair.is_up(9) {
        assert!(start.elapsed() < TIMEOUT, "{:?}", pair.events);
        other.step();
        pair.step();
    }
    assert_eq!(pair.refusals().next().unwrap().kind, RefusalKind::Addressee);
    assert!(!other.is_up(2));
}

#[test]
fn attempts_alternate_between_the_learned_address_and_dns() {
    let resolver = Resolver::with(|_| Ok(Vec::new()));
    let mut route = Route::new(NAME);
    let next = |route: &mut Route| match route.next(&resolver, MemberId(1), Purpose::Snapshot) {
        Ok(Next::Dial(address)) => address.to_string(),
        _ => "lookup".to_owned(),
    };
    assert!(route.learn(Some([10, 0, 0, 1].into())));
    for _ in 0..2 {
        assert!(!route.learn(Some([10, 0, 0, 1].into())));
        assert_eq!([next(&mut route), next(&mut route)], ["10.0.0.1:4", "lookup"]);
        route.on_found(vec!["10.0.0.2:4".parse().unwrap()]);
        assert_eq!(next(&mut route), "10.0.0.2:4");
    }
    assert_eq!([next(&mut route), next(&mut route)], ["10.0.0.1:4", "lookup"]);
    assert!(route.learn(Some([10, 0, 0, 3].into())));
    assert_eq!(next(&mut route), "10.0.0.3:4", "a new address does not wait for the lookup");
}

#[test]
fn the_address_of_a_peer_behind_nat_is_not_learned() {
    let mut pair = Pair::usual();
    pair.dialler = links_with_learned(pair.address, None);
    pair.run(|pair| pair.dialler.learned_hosts().len() == 2);
    let private = MemberAddress { member: 1, ip: 0xffff_ac11_0002 };
    pair.dialler.peers[0].addresses.receive(&[private]);
    assert_eq!(pair.dialler.learned_hosts(), []);
}
