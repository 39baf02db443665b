//! Lets a server say when its locks may have changed.
//!
//! A notice only wakes the witness, which then lists the locks. A lost or a late notice therefore delays an event until
//! the next heartbeat, and falsifies none.
use crate::http_client::Response;
use futures::stream::{self, LocalBoxStream, StreamExt};
use std::time::Instant;
use tokio::time::timeout_at;

/// With more notices between two lists, the server is busy with data, and polling costs it less.
const MAX_NOTICES: usize = 100;

/// One item for each possible change. The stream ends with its connection.
pub(super) type Notices = LocalBoxStream<'static, ()>;

/// Takes each part of an endless response for a notice.
pub(super) fn parts_of(response: Response) -> Notices {
    let next = |mut response: Response| async move { response.chunk().await.ok()?.map(|_| ((), response)) };
    stream::unfold(response, next).boxed_local()
}

pub(super) enum Watch {
    Closed,
    Open(Notices),
    /// The witness polls for the rest of this contact.
    Unavailable,
}

impl Watch {
    /// Waits for a notice, or for the end of the watch. Further notices until `earliest` count as the same one.
    pub async fn changed(&mut self, earliest: Instant) {
        let Watch::Open(notices) = self else { return };
        let mut next = Ok(notices.next().await);
        for _ in 0..MAX_NOTICES {
            match next {
                Ok(Some(())) => next = timeout_at(earliest.into(), notices.next()).await,
                Ok(None) => return *self = Watch::Closed,
                Err(_) => return,
            }
        }
        *self = Watch::Unavailable;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn notices_are_merged_and_a_flood_ends_the_watch() {
        let after = async |notices: Notices| {
            let mut watch = Watch::Open(notices);
            watch.changed(Instant::now()).await;
            watch
        };
        let mut quiet = after(stream::iter([(); 3]).chain(stream::pending()).boxed_local()).await;
        assert!(quiet.changed(Instant::now()).now_or_never().is_none());
        assert!(matches!(after(stream::iter([()]).boxed_local()).await, Watch::Closed));
        assert!(matches!(
            after(stream::repeat(()).boxed_local()).await,
            Watch::Unavailable
        ));
    }
}
