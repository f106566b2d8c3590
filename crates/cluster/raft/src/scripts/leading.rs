//! Tests of the leader's timers, its high watermark, and its own entry in the voter set.

use super::*;

#[test]
fn an_overdue_request_to_a_silent_voter_delays_no_other_timer() {
    let mut raft = elected();
    request(&mut raft, 2010, 7, fetch(2, 1, 3, 1));
    // The request to voter 3 is unanswered until 4001 ms, so the BeginQuorumEpoch that is due cannot be sent.
    let actions = request(&mut raft, 3100, 8, fetch(2, 1, 3, 1));
    let timer = actions.iter().find_map(|action| match action {
        Action::SetTimer { at } => Some(*at),
        _ => None,
    });
    assert_eq!(timer, Some(ms(3600)), "the parked fetch is due after its maximum wait");
}

#[test]
fn a_new_leader_announces_no_high_watermark_of_an_earlier_epoch() {
    let (mut raft, sent) = following();
    answer(&mut raft, 4, &sent, 2, RaftResponse::Fetch(fetched(1, 2, 3, Records::Empty)));
    let sent = raft.step(ms(10_000), Event::Tick);
    let sent = answer(&mut raft, 10_001, &sent, 3, granted(1));
    answer(&mut raft, 10_002, &sent, 3, granted(2));
    assert_eq!((raft.role(), raft.high_watermark()), (Role::Leader, Some(Offset(3))));
    let response = transcript(&request(&mut raft, 10_003, 7, fetch(2, 2, 6, 1)));
    assert!(response.contains("error: NONE") && response.contains("high_watermark: -1"), "{response}");
}

#[test]
fn a_leader_that_moved_takes_its_own_address_into_the_log() {
    let mut options = options(1);
    options.endpoints = Endpoints::one("CONTROLLER", "elsewhere", 9093);
    let (mut raft, _) = Raft::start(ms(0), options, boot(&[1]));
    check(
        &raft.step(ms(1), Event::Durable { end: Offset(3) }),
        expect![[r#"
        Committed { high_watermark: 3 }
        Append(Control { base_offset: 3, epoch: 1, records: [Voters({1@dir1})] })
    "#]],
    );
    assert_eq!(raft.voters().get(NodeId(1)).unwrap().endpoints.0[0].host, "elsewhere".into());
    check(
        &raft.step(ms(2), Event::Durable { end: Offset(4) }),
        expect![[r#"
        Committed { high_watermark: 4 }
    "#]],
    );
}
