//! One type for the guards that commands acquire.

use baton_recipes::{Error, Grant, Leadership, MutexGuard, ReadGuard};

pub enum Guard {
    Exclusive(MutexGuard),
    Shared(ReadGuard),
    Leader(Leadership),
}

impl Guard {
    pub fn grant(&self) -> &Grant {
        match self {
            Self::Exclusive(guard) => guard,
            Self::Shared(guard) => guard,
            Self::Leader(guard) => guard,
        }
    }

    pub async fn resume(&mut self) -> Result<(), Error> {
        match self {
            Self::Exclusive(guard) => guard.resume().await,
            Self::Shared(guard) => guard.resume().await,
            Self::Leader(guard) => guard.resume().await,
        }
    }

    pub async fn release(self) -> Result<i64, Error> {
        match self {
            Self::Exclusive(guard) => guard.release().await,
            Self::Shared(guard) => guard.release().await,
            Self::Leader(guard) => guard.resign().await,
        }
    }
}
