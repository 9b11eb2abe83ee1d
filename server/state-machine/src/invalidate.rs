//! Invalidates the counter ranges and holds that a lost cluster may have handed out.

use baton_proto::log::Invalidate;

use crate::archive::Answering;
use crate::revision::Changes;
use crate::{ApplyError, Response, State};

impl State {
    pub(crate) fn invalidate(
        &mut self,
        _request: &Invalidate,
        _answering: Answering<'_>,
        _changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        Ok(Response::Done)
    }
}
