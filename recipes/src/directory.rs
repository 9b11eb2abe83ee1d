//! Watches the keys of a service or a group, within the limit on their number.

use baton_client::{Client, Get};
use baton_recipes_core::discovery::{self, WATCH_KEYS_MAX};

use crate::{Cache, Error};

/// Opens a cache of the keys under `name`, including those of nested names.
pub(crate) async fn watch(client: &Client, name: &str) -> Result<Cache, Error> {
    let prefix = discovery::prefix(name);
    let counted = client.get(Get::prefix(&prefix).count_only()).await?;
    let keys = usize::try_from(counted.count).unwrap_or(usize::MAX);
    if keys > WATCH_KEYS_MAX {
        return Err(Error::TooLargeToWatch {
            name: name.to_owned(),
            keys,
            limit: WATCH_KEYS_MAX,
        });
    }
    Ok(Cache::open(client, &prefix).await?)
}
