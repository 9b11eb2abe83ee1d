//! Finding the claims whose time limit has passed.

use baton_proto::etcdserverpb::RequestOp;

use super::reader::{Reader, key_only, read_each};
use super::walk::Pages;
use crate::job_queue::policy::BATCH_MAX;
use crate::job_queue::{Dir, Keys, Run};
use crate::txn::{delete, if_modified, nested, when};

/// Keys per read.
const PAGE_KEYS: usize = 500;

/// The runs of a queue whose deadline has passed.
#[derive(Debug, Default)]
pub struct Overdue {
    /// The id and fencing token of each claim.
    pub claims: Vec<(String, i64)>,
    /// Operations that delete the runs whose claim has ended.
    pub cleanup: Vec<RequestOp>,
}

/// Returns up to [`BATCH_MAX`] runs whose deadline is no later than `cutoff`.
///
/// # Errors
/// A read failed.
pub async fn overdue<R: Reader>(reader: &R, keys: &Keys, cutoff: u64) -> Result<Overdue, R::Error> {
    let (mut pages, mut runs) = (Pages::new(keys.all(Dir::Run)), Vec::new());
    while runs.len() < BATCH_MAX
        && let Some(page) = pages.next(reader, PAGE_KEYS).await?
    {
        runs.extend(page.into_iter().filter_map(|pair| {
            Run::decode(&pair.value)
                .deadline
                .filter(|it| *it <= cutoff)?;
            Some((keys.id(Dir::Run, &pair.key)?.to_owned(), pair))
        }));
    }
    runs.truncate(BATCH_MAX);
    let claims = runs
        .iter()
        .map(|(id, _)| [key_only(keys.key(Dir::Claim, id))]);
    let claims = read_each(reader, claims.collect()).await?;
    let mut overdue = Overdue::default();
    for ((id, run), [claim]) in runs.into_iter().zip(claims) {
        let token = claim.range.kvs.first().map(|claim| claim.create_revision);
        match token.filter(|token| Run::of_claim(&run, *token).is_some()) {
            Some(token) => overdue.claims.push((id, token)),
            None => overdue.cleanup.push(nested(when(
                vec![if_modified(&run.key, run.mod_revision)],
                vec![delete(&run.key)],
            ))),
        }
    }
    Ok(overdue)
}
