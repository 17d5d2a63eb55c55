//! The client API of a replicated lock.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use servers::os::clock::now;
use states::Time;

use super::handle::{Handle, micros};
use super::wire::{Read, Write};
use super::{Batteries, Error, Kind};

/// Number of times that [`Lock::hold`] acquires the lock, if the reply is late each time.
const MAX_LATE_REPLIES: usize = 3;
/// The tenths of its lease after which a hold is renewed, and after which it counts as lost. The
/// last tenth allows for clocks that run at different rates.
const RENEW_AFTER: u32 = 3;
const LOST_AFTER: u32 = 9;

/// A replicated lock, which is held until it is released or its lease expires. Leases are measured
/// in log time, the cluster's replicated clock. A holder that is paused can lose the lock without
/// noticing, so the protected resource should check the fencing [`Token`].
#[derive(Clone, Debug)]
pub struct Lock(Handle);

/// A fencing token, returned when a [`Lock`] is acquired. Each token is greater than all that the
/// cluster issued before. The protected resource should reject a token that is lower than one it
/// has already seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Token(pub u64);

/// An acquisition of a [`Lock`] that knows how much of its lease is left. Dropping it does not
/// release the lock. Its clones share its renewals.
#[derive(Clone, Debug)]
pub struct Hold {
    lock: Lock,
    token: Token,
    lease: Duration,
    /// When the last successful acquisition or renewal was sent, or `None` if a renewal was refused.
    /// The lease began no earlier. This clock continues while the host is suspended.
    since: Arc<Mutex<Option<Time>>>,
}

impl Batteries {
    /// Returns the lock with this name, without acquiring it.
    pub fn lock(&self, name: &str) -> Lock {
        Lock(Handle::new(self, Kind::Lock, name))
    }
}

impl Lock {
    /// Tries to acquire the lock for the duration `lease`, and returns its fencing token. Returns
    /// `None` if the lock is already held, even by the caller. The lease starts at some point
    /// during this call, so to be safe, measure it from before the call.
    ///
    /// If the future is dropped or returns [`Error::Unresolved`], a lock that it has acquired is
    /// [released](Lock::release_in_background).
    pub async fn try_acquire(&self, lease: Duration) -> Result<Option<Token>, Error> {
        self.0.write_or_undo(Write::Acquire(micros(lease))).await
    }

    /// Waits until the lock is free, acquires it for the duration `lease`, and returns its fencing
    /// token. Callers that share a [`Batteries`] client or its clones are served in FIFO order.
    ///
    /// If the reply was delayed, the lease may be over already. [`hold`](Self::hold) checks that.
    pub async fn acquire(&self, lease: Duration) -> Result<Token, Error> {
        loop {
            if let Some(token) = self.acquire_within(lease, Duration::MAX).await? {
                return Ok(token);
            }
        }
    }

    /// Like [`acquire`](Self::acquire), but returns `None` if the lock is still held after
    /// `timeout`. Returns an error if there is no leader at that time.
    pub async fn acquire_within(
        &self,
        lease: Duration,
        timeout: Duration,
    ) -> Result<Option<Token>, Error> {
        Ok(self.wait_and_acquire(lease, timeout).await?.map(|hold| hold.token))
    }

    /// Like [`acquire`](Self::acquire), but at least half of the lease is left when it returns, and
    /// the result can [renew](Hold::renew_until_lost) it. If the reply takes longer, the lock is
    /// released and acquired again. After three such replies, this returns [`Error::Unavailable`].
    pub async fn hold(&self, lease: Duration) -> Result<Hold, Error> {
        loop {
            if let Some(hold) = self.hold_within(lease, Duration::MAX).await? {
                return Ok(hold);
            }
        }
    }

    /// Like [`hold`](Self::hold), but returns `None` if the lock is still held after `timeout`.
    /// Returns an error if there is no leader at that time.
    pub async fn hold_within(
        &self,
        lease: Duration,
        timeout: Duration,
    ) -> Result<Option<Hold>, Error> {
        let begun = Instant::now();
        for _ in 0..MAX_LATE_REPLIES {
            match self.wait_and_acquire(lease, timeout.saturating_sub(begun.elapsed())).await? {
                Some(late) if late.time_until(*late.since(), 5).is_zero() => {
                    self.release_in_background(late.token);
                }
                hold => return Ok(hold),
            }
        }
        Err(Error::Unavailable("acquiring the lock takes more than half of its lease".to_owned()))
    }

    async fn wait_and_acquire(
        &self,
        lease: Duration,
        timeout: Duration,
    ) -> Result<Option<Hold>, Error> {
        let attempt = || async {
            if self.holder().await?.is_some() {
                return Ok(None);
            }
            let since = Arc::new(Mutex::new(Some(now())));
            let token = self.try_acquire(lease).await?;
            Ok(token.map(|token| Hold { lock: self.clone(), token, lease, since }))
        };
        self.0.wait_for(timeout, attempt).await
    }

    /// Renews the lease, so that it expires `lease` from now. Returns `false` if `token` no longer
    /// holds the lock. Without a leader, it fails after `lease` at the latest.
    pub async fn renew(&self, token: Token, lease: Duration) -> Result<bool, Error> {
        self.0.write_within(Write::Renew(token.0, micros(lease)), lease).await
    }

    /// Releases the lock. Returns `false` if the token no longer holds it.
    pub async fn release(&self, token: Token) -> Result<bool, Error> {
        self.0.write(Write::Release(token.0)).await
    }

    /// Like [`release`](Self::release), but does not wait, so it can be called from a destructor.
    /// Later calls of this node that acquire the lock wait for it, as does
    /// [`shutdown`](crate::Handle::shutdown).
    pub fn release_in_background(&self, token: Token) {
        self.0.in_background(|it| async move { Lock(it).release(token).await.map(drop) });
    }

    /// Returns the fencing token of the current holder, or `None` if the lock is free.
    pub async fn holder(&self) -> Result<Option<Token>, Error> {
        self.0.read(Read::Holder).await
    }
}

impl Hold {
    /// Returns the fencing token, which also [releases](Lock::release) the lock.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Returns whether another node has the lock, or can get it in a moment. This compares the
    /// clock, so it is right even just after the process was paused. Once true, it stays true.
    pub fn is_lost(&self) -> bool {
        self.time_until(*self.since(), LOST_AFTER).is_zero()
    }

    /// Keeps renewing the lease, and returns when the hold [is lost](Self::is_lost). Run it in a
    /// `select!` with the work that the lock protects.
    pub async fn renew_until_lost(&self) {
        let batteries = self.lock.0.batteries();
        loop {
            let since = *self.since();
            let renewal = async {
                batteries.sleep(self.time_until(since, RENEW_AFTER)).await;
                while !self.is_lost() {
                    let asked = now();
                    match self.lock.renew(self.token, self.lease).await {
                        Ok(is_held) => return is_held.then_some(asked),
                        Err(_) => batteries.sleep(self.lease / 20).await,
                    }
                }
                None
            };
            let renewed = tokio::select! {
                biased;
                () = batteries.sleep(self.time_until(since, LOST_AFTER)) => None,
                renewed = renewal => renewed,
            };
            let mut since = self.since();
            *since = renewed.filter(|_| !self.time_until(*since, LOST_AFTER).is_zero());
            if since.is_none() {
                return;
            }
        }
    }

    pub(super) fn name(&self) -> &Bytes {
        self.lock.0.name()
    }

    fn since(&self) -> MutexGuard<'_, Option<Time>> {
        self.since.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time until so many tenths of a lease that began at `since` have passed.
    fn time_until(&self, since: Option<Time>, tenths: u32) -> Duration {
        let age = since.map_or(Duration::MAX, |since| Duration::from_micros((now() - since).0));
        (self.lease / 10 * tenths).saturating_sub(age)
    }
}
