//! The values that a program provides to the actors of its service, such as a database pool or a mock.

use std::any::{Any, TypeId, type_name};
use std::collections::BTreeMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::ActorTypes;

type SharedValue = Arc<dyn Any + Send + Sync>;
type Factory = dyn Fn() -> BoxFuture<'static, Result<SharedValue, DependencyError>> + Send + Sync;

/// Reason why a task lacks a dependency.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DependencyError {
    #[error("cannot create the dependency {name}: {reason}")]
    Failed { name: &'static str, reason: String },
    #[error("the function that creates the dependency {0} has panicked")]
    Panicked(&'static str),
}

#[derive(Clone)]
struct DependencyProvider {
    id: TypeId,
    name: &'static str,
    create: Arc<Factory>,
}

/// The functions that create the dependencies of a task, in the order of their addition.
#[derive(Clone, Default)]
pub(crate) struct Providers(Vec<DependencyProvider>);

impl fmt::Debug for Providers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|provider| provider.name)).finish()
    }
}

impl Providers {
    fn add<T: 'static>(&mut self, create: Arc<Factory>) {
        self.0.retain(|earlier| earlier.id != TypeId::of::<T>());
        self.0.push(DependencyProvider { id: TypeId::of::<T>(), name: type_name::<T>(), create });
    }

    /// Distinguishes the lists of one process, for as long as they exist.
    pub(crate) fn identity(&self) -> Vec<usize> {
        self.0.iter().map(|provider| Arc::as_ptr(&provider.create).addr()).collect()
    }

    pub(crate) async fn create(&self) -> Result<Dependencies, DependencyError> {
        let mut values = BTreeMap::new();
        for provider in &self.0 {
            let created = AssertUnwindSafe(async { (provider.create)().await }).catch_unwind().await;
            values.insert(provider.id, created.map_err(|_| DependencyError::Panicked(provider.name))??);
        }
        Ok(Dependencies(Arc::new(values)))
    }
}

/// The values that all actors of a task share.
#[derive(Clone)]
pub(crate) struct Dependencies(Arc<BTreeMap<TypeId, SharedValue>>);

impl Dependencies {
    pub(crate) fn find<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.0.get(&TypeId::of::<T>())?.clone().downcast().ok()
    }
}

impl ActorTypes {
    /// Provides a value, such as settings or a mock, that the actors of a service get with
    /// [`ctx.dependency::<T>()`](crate::ServiceContext::dependency). It replaces an earlier value of the same type.
    ///
    /// The value is not sent anywhere: each task runs `main` up to [`Program::start`](crate::Program::start), and thus has its own.
    #[must_use]
    pub fn provide<T: Send + Sync + 'static>(mut self, value: T) -> Self {
        let value: SharedValue = Arc::new(value);
        self.providers.add::<T>(Arc::new(move || std::future::ready(Ok(value.clone())).boxed()));
        self
    }

    /// Does the same with a value that only the tasks can create, such as a database pool whose address is a secret.
    ///
    /// Each task calls the function once, before it becomes ready. After an error or a panic, the task exits and starts again.
    /// If that persists, the deployment fails with the error.
    #[must_use]
    pub fn provide_with<T, E, F>(mut self, create: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        T: Send + Sync + 'static,
        E: fmt::Display + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        fn share<T: Send + Sync + 'static>(
            created: Result<T, impl fmt::Display>,
        ) -> Result<SharedValue, DependencyError> {
            match created {
                Ok(value) => Ok(Arc::new(value)),
                Err(error) => {
                    Err(DependencyError::Failed { name: type_name::<T>(), reason: format!("{error:#}") })
                }
            }
        }
        self.providers.add::<T>(Arc::new(move || create().map(share).boxed()));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn later_value_replaces_an_earlier_one_of_its_type() {
        let real = ActorTypes::new().provide(1_u8).provide_with(async || Err::<u16, _>("no database"));
        let error = real.providers.create().await.err().unwrap();
        assert_eq!(error.to_string(), "cannot create the dependency u16: no database");
        let mocked = real.provide(2_u16).providers.create().await.unwrap();
        assert_eq!((mocked.find::<u8>(), mocked.find::<u16>()), (Some(1.into()), Some(2.into())));
        assert_eq!(mocked.find::<u32>(), None);
    }

    #[tokio::test]
    async fn panic_of_a_provider_is_an_error() {
        let types = ActorTypes::new().provide_with(async || -> Result<u8, String> { panic!("on request") });
        assert!(matches!(types.providers.create().await, Err(DependencyError::Panicked("u8"))));
    }
}
