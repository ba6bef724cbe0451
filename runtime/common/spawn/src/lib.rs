//! Use these in place of tokio's functions with the same names.
//!
//! Tokio compiles about 200 functions for each type of future that it spawns. Here each future is
//! boxed first, so that all with the same output share them. That costs one allocation.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::task::{AbortHandle, JoinError, JoinHandle, JoinSet};

type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type AnyOutput = Box<dyn Any + Send>;

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn::<BoxedFuture<T>>(Box::pin(future))
}

/// Adds [`Self::spawn_boxed`] to a [`JoinSet`].
pub trait SpawnBoxed<T> {
    /// Like [`JoinSet::spawn`].
    fn spawn_boxed(&mut self, future: impl Future<Output = T> + Send + 'static) -> AbortHandle;
}

impl<T: Send + 'static> SpawnBoxed<T> for JoinSet<T> {
    fn spawn_boxed(&mut self, future: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.spawn::<BoxedFuture<T>>(Box::pin(future))
    }
}

/// Like [`tokio::task::spawn_blocking`]: `work` starts even if the result is never awaited.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking {
        // Nearly every caller has an output type of its own, so that is boxed too.
        handle: spawn_any(Box::new(|| Box::new(work()))),
        output: PhantomData,
    }
}

fn spawn_any(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(work)
}

/// The result of [`spawn_blocking`].
#[derive(Debug)]
pub struct Blocking<T> {
    handle: JoinHandle<AnyOutput>,
    output: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = std::task::ready!(Pin::new(&mut self.handle).poll(context));
        Poll::Ready(result.map(|output| *output.downcast().expect("the work returns a `T`")))
    }
}
