//! The file that a shard's command touches to report progress.

use std::convert::Infallible;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use baton_client::simulation::chance;
use baton_recipes::Shard;
use tokio::time::sleep;

/// Time between two reads of the file's modification time.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A temporary file, which is removed on drop.
pub struct HeartbeatFile {
    pub path: PathBuf,
}

impl HeartbeatFile {
    pub fn create() -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("baton-heartbeat-{:016x}", chance()));
        File::create_new(&path)?;
        Ok(Self { path })
    }

    /// Turns each change of the modification time into a heartbeat.
    pub async fn forward(&self, shard: &Shard) -> Infallible {
        let mut last = self.modified();
        loop {
            sleep(POLL_INTERVAL).await;
            let modified = self.modified();
            if std::mem::replace(&mut last, modified) != modified {
                shard.heartbeat();
            }
        }
    }

    fn modified(&self) -> Option<SystemTime> {
        fs::metadata(&self.path).and_then(|it| it.modified()).ok()
    }
}

impl Drop for HeartbeatFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}
