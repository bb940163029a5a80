//! `libmesos.so`: the native methods of Mesos's Java bindings. A framework loads it with `MESOS_NATIVE_JAVA_LIBRARY`, and then speaks
//! Meseta's own protocol, with encryption and with detection of the leading master.
//!
//! | module | classes of `org.apache.mesos` |
//! |---|---|
//! | `scheduler` | `MesosSchedulerDriver` |
//! | `adapter` | `v1.scheduler.V0Mesos`, `v1.scheduler.V1Mesos` |
//! | `executor_driver` | `MesosExecutorDriver` |
//! | `state` | `state.ZooKeeperState`, `state.LogState`, `state.Variable` |
//! | `log` | `Log` with its reader and writer |
//!
//! Messages cross the border as protobuf, so the jar may have a shaded protobuf. A nightly test runs jars from 0.19 to 1.11.

#[macro_use]
mod java;

mod adapter;
mod executor_driver;
mod log;
mod masters;
mod retries;
mod scheduler;
mod session;
mod state;
mod store;

use jni::jni_sig;
use jni::objects::JObject;

natives! { "MesosNativeLibrary";
    "_1version"(env, _class) -> JObject<'j> {
        let version = [1_i64, 11, 0].map(Into::into);
        java::new_object(env, "org/apache/mesos/MesosNativeLibrary$Version", &jni_sig!("(JJJ)V"), &version)
    }
}
