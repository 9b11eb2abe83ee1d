//! Fuzz harness for Raft frames from peers. Unit tests run it on a few inputs, the targets in `tools/fuzz/` on many.

use baton_proto::peer::{Frame, call, frame, reply};
use prost::Message;

use super::types::{
    append, append_result, append_result_to_proto, append_to_proto, vote_request,
    vote_request_to_proto, vote_response, vote_response_to_proto,
};

/// Checks that every Raft message that decodes from a frame survives a round trip through the conversions.
pub fn frame(input: &[u8]) {
    let Some(kind) = Frame::decode(input).ok().and_then(|frame| frame.kind) else {
        return;
    };
    match kind {
        frame::Kind::Append(sent) => {
            let read = |sent| append(sent).map(append_to_proto);
            if let Some(once) = read(sent) {
                assert_eq!(read(once.clone()), Some(once));
            }
        }
        frame::Kind::Appended(sent) => {
            let read = |sent| append_result(sent).map(|result| append_result_to_proto(&result));
            if let Some(once) = read(sent) {
                assert_eq!(read(once.clone()), Some(once));
            }
        }
        frame::Kind::Call(sent) => {
            let Some(call::Question::Vote(mut sent)) = sent.question else {
                return;
            };
            // Not passed to openraft.
            sent.leadership_transfer = false;
            if let Some(read) = vote_request(&sent) {
                assert_eq!(vote_request_to_proto(&read), sent);
            }
        }
        frame::Kind::Reply(sent) => {
            let Some(reply::Answer::Vote(mut sent)) = sent.answer else {
                return;
            };
            // Not part of openraft's type.
            sent.is_leader_silent = false;
            if let Some(read) = vote_response(&sent) {
                assert_eq!(vote_response_to_proto(&read), sent);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::log::{Entry, LogId, Membership, Node, Vote, entry, membership};
    use baton_proto::peer::{AppendRequest, AppendResponse, Call, Reply, append_response};
    use baton_proto::peer::{ConflictHint, VoteRequest, VoteResponse};
    use baton_test_cluster::inputs::inputs;

    use super::*;

    #[test]
    fn any_frame_round_trips_or_is_rejected() {
        let id = Some(LogId { term: 2, index: 3 });
        let vote = Some(Vote {
            term: 2,
            member_id: 1,
            committed: true,
        });
        let peer_urls = vec!["http://a:1".to_owned()];
        let membership = Membership {
            configs: vec![membership::Voters { ids: vec![1] }],
            nodes: [(
                1,
                Node {
                    peer_urls,
                    joins: true,
                    ..Node::default()
                },
            )]
            .into(),
        };
        let payloads = [
            entry::Payload::Command("command".into()),
            entry::Payload::Membership(membership),
        ];
        let entries = payloads.map(|payload| Entry {
            id,
            payload: Some(payload),
        });
        let samples = [
            frame::Kind::Append(AppendRequest {
                vote,
                prev: id,
                entries: entries.into(),
                committed: id,
                unanswered: true,
            }),
            frame::Kind::Appended(AppendResponse {
                result: id.map(append_response::Result::Conflict),
                conflict_hint: Some(ConflictHint {
                    log_ids: id.into_iter().collect(),
                }),
                ..AppendResponse::default()
            }),
            frame::Kind::Call(Call {
                id: 1,
                question: Some(call::Question::Vote(VoteRequest {
                    vote,
                    last_log_id: id,
                    leadership_transfer: true,
                })),
            }),
            frame::Kind::Reply(Reply {
                id: 1,
                answer: Some(reply::Answer::Vote(VoteResponse {
                    vote,
                    granted: true,
                    last_log_id: id,
                    is_leader_silent: true,
                })),
            }),
        ];
        let samples = samples.map(|kind| Frame { kind: Some(kind) }.encode_to_vec());
        for input in inputs(&samples.each_ref().map(Vec::as_slice), 20_000) {
            frame(&input);
        }
    }
}
