//! A logical application process with its own client, which can be partitioned from all members.

use std::io;

use baton_client::{Client, Credentials, Options};
use tokio::io::{copy_bidirectional, duplex};
use tokio::sync::watch;

use super::RECIPES;
use super::rpc::Baton;
use crate::client::{Connection, Dial, Stream, Users, password_of};
use crate::history::Member;
use crate::workload::Context;

/// Buffer size for each direction of a connection.
const BUFFER_BYTES: usize = 64 << 10;

/// A process.
#[derive(Debug)]
pub struct Process {
    /// The process's client.
    pub client: Client,
    /// Connector to the members.
    dial: Dial,
    user: &'static str,
    /// Whether the process is partitioned.
    cut: watch::Sender<bool>,
}

impl Process {
    /// Starts a process.
    pub fn start(context: &Context) -> Self {
        let (far, cut) = (context.dial.clone(), watch::Sender::new(false));
        let is_cut = cut.subscribe();
        let user = context.user_of(RECIPES);
        let users = far.users().clone();
        let dial = Dial::new(move |member, user| {
            connect(far.clone(), member, user.to_owned(), is_cut.clone())
        });
        let dial = dial.with_users(users);
        let has_password = matches!(dial.users(), Users::Tokens(_));
        let options = Options {
            credentials: has_password.then(|| Credentials {
                user: user.to_owned(),
                password: password_of(user),
            }),
            ..Options::default()
        };
        let members = (1..=context.members).map(|member| format!("{member}:1"));
        let way = dial.clone();
        let client = Client::with_connector(members, options, move |member| {
            let member = member.split(':').next().and_then(|it| it.parse().ok());
            way.connect(member.unwrap_or_default(), user)
        });
        Self {
            client: client.expect("endpoints and options that are none of the user's"),
            dial,
            user,
            cut,
        }
    }

    /// Returns a client for the server-side recipes at one member.
    pub fn baton(&self, member: Member) -> Baton {
        Baton::new(self.line(member))
    }

    /// Opens a dedicated connection to one member.
    pub fn line(&self, member: Member) -> Connection {
        self.dial.channel(member, self.user)
    }

    /// Partitions the process from all members.
    pub fn cut_off(&self) {
        self.cut.send_replace(true);
    }

    /// Returns whether the process is partitioned.
    pub fn is_cut_off(&self) -> bool {
        *self.cut.borrow()
    }

    /// Heals the partition.
    pub fn reconnect(&self) {
        self.cut.send_replace(false);
    }
}

async fn connect(
    dial: Dial,
    member: Member,
    user: String,
    mut cut: watch::Receiver<bool>,
) -> io::Result<Stream> {
    if cut.wait_for(|cut| !cut).await.is_err() {
        // The process died while partitioned.
        return std::future::pending().await;
    }
    let mut far = dial.connect(member, &user).await?;
    let (client, mut near) = duplex(BUFFER_BYTES);
    tokio::spawn(async move {
        let is_cut = tokio::select! {
            biased;
            Ok(_) = cut.wait_for(|cut| *cut) => true,
            _ = copy_bidirectional(&mut near, &mut far) => false,
        };
        if is_cut {
            // The close must not propagate during a partition.
            let _ = cut.wait_for(|cut| !cut).await;
        }
    });
    Ok(Box::new(client))
}
