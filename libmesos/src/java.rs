//! The border to the Java virtual machine: exported methods, exceptions, handles, messages and callbacks.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use driver::Status;
use jni::objects::{GlobalRef, JByteArray, JClass, JObject, JString, JValue, JValueOwned};
use jni::{JNIEnv, JavaVM};
use libactor::sync::lock;
use protocol::wire::convert::libprocess::unpack;
use protocol::wire::{self, Format, WireMessage};

/// Exports the native methods of a class. Names are mangled as JNI specifies; overloaded ones end with their signature.
macro_rules! natives {
    ($class:expr; $($name:literal($env:ident, $this:ident $(, $argument:ident: $type:ty)*) -> $result:ty $body:block)*) => {$(
        const _: () = {
            // SAFETY: the name belongs to a class of Mesos, so that nothing else in the process defines it.
            #[allow(unsafe_code, clippy::too_many_arguments, reason = "the Java class dictates name and arguments")]
            #[unsafe(export_name = concat!("Java_org_apache_mesos_", $class, "_", $name))]
            extern "system" fn native<'j>(mut env: jni::JNIEnv<'j>, this: jni::objects::JObject<'j> $(, $argument: $type)*) -> $result {
                let $this = &this;
                $crate::java::throwing(&mut env, |$env| $body)
            }
        };
    )*};
}

/// Marks the library as loaded, which the jar leaves to the native code.
// SAFETY: the virtual machine looks this name up in each library separately.
#[allow(unsafe_code, reason = "JNI dictates the name")]
#[unsafe(export_name = "JNI_OnLoad")]
extern "system" fn on_load(machine: JavaVM, _reserved: *mut std::ffi::c_void) -> i32 {
    // A driver without one of its threads would leave the framework waiting forever.
    libactor::panics::abort_unless_contained();
    let class = "org/apache/mesos/MesosNativeLibrary";
    let marked = machine
        .get_env()
        .and_then(|mut env| env.set_static_field(class, (class, "loaded", "Z"), true.into()));
    marked.map_or(jni::sys::JNI_ERR, |()| jni::sys::JNI_VERSION_1_6)
}

/// An exception to throw: its class and its message.
#[derive(Clone, Debug)]
pub(crate) struct Exception(pub(crate) &'static str, pub(crate) String);

pub(crate) type Throws<T> = Result<T, Exception>;

impl From<jni::errors::Error> for Exception {
    fn from(error: jni::errors::Error) -> Self {
        Self("java/lang/IllegalStateException", error.to_string())
    }
}

/// Returns the exception for an invalid argument.
pub(crate) fn invalid(reason: impl ToString) -> Exception {
    Exception("java/lang/IllegalArgumentException", reason.to_string())
}

/// Runs a native method, and throws its error unless an exception is pending already.
pub(crate) fn throwing<'j, T: Default>(
    env: &mut JNIEnv<'j>,
    method: impl FnOnce(&mut JNIEnv<'j>) -> Throws<T>,
) -> T {
    method(env).unwrap_or_else(|Exception(class, message)| {
        if !env.exception_check().unwrap_or(true) && env.throw_new(class, &message).is_err() {
            tracing::error!(class, message, "cannot throw an exception");
        }
        T::default()
    })
}

/// The values that Java objects own. Objects store a number instead of a pointer, so that no mistake can corrupt memory.
static HANDLES: Mutex<BTreeMap<i64, Arc<dyn Any + Send + Sync>>> = Mutex::new(BTreeMap::new());

/// Stores a value until its handle is released.
pub(crate) fn handle(value: Arc<dyn Any + Send + Sync>) -> i64 {
    static NEXT: AtomicI64 = AtomicI64::new(1);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    lock(&HANDLES).insert(number, value);
    number
}

/// Makes a field of an object the owner of a value.
pub(crate) fn attach(
    env: &mut JNIEnv<'_>,
    object: &JObject<'_>,
    field: &str,
    value: Arc<dyn Any + Send + Sync>,
) -> Throws<()> {
    Ok(env.set_field(object, field, "J", handle(value).into())?)
}

/// Returns the value that a field owns.
pub(crate) fn attached<T: Any + Send + Sync>(
    env: &mut JNIEnv<'_>,
    object: &JObject<'_>,
    field: &str,
) -> Throws<Arc<T>> {
    let number = env.get_field(object, field, "J")?.j()?;
    of_handle(number)
}

/// Returns the value of a handle.
pub(crate) fn of_handle<T: Any + Send + Sync>(number: i64) -> Throws<Arc<T>> {
    let value = lock(&HANDLES).get(&number).cloned();
    value
        .and_then(|value| value.downcast().ok())
        .ok_or_else(|| invalid("the object is finalized, or was not created by libmesos"))
}

/// Drops the value that a field owns.
pub(crate) fn release(env: &mut JNIEnv<'_>, object: &JObject<'_>, field: &str) -> Throws<()> {
    let number = env.get_field(object, field, "J")?.j()?;
    release_handle(number);
    Ok(())
}

/// Drops the value of a handle.
pub(crate) fn release_handle(number: i64) {
    let _dropped_without_the_lock = lock(&HANDLES).remove(&number);
}

/// Reads a field whose class is in the package of Mesos.
pub(crate) fn field<'j>(
    env: &mut JNIEnv<'j>,
    object: &JObject<'_>,
    name: &str,
    class: &str,
) -> Throws<JObject<'j>> {
    Ok(env.get_field(object, name, format!("Lorg/apache/mesos/{class};"))?.l()?)
}

/// Reads a field that older jars lack.
pub(crate) fn newer_field<'j>(
    env: &mut JNIEnv<'j>,
    object: &JObject<'_>,
    name: &str,
    signature: &str,
) -> Throws<Option<JValueOwned<'j>>> {
    let class = env.get_object_class(object)?;
    if env.get_field_id(class, name, signature).is_err() {
        env.exception_clear()?;
        return Ok(None);
    }
    Ok(Some(env.get_field(object, name, signature)?))
}

pub(crate) fn text(env: &mut JNIEnv<'_>, string: &JObject<'_>) -> Throws<String> {
    Ok(env.get_string(<&JString<'_>>::from(string))?.into())
}

pub(crate) fn bytes(env: &JNIEnv<'_>, array: &JObject<'_>) -> Throws<Bytes> {
    Ok(env.convert_byte_array(<&JByteArray<'_>>::from(array))?.into())
}

/// Converts an amount of a `TimeUnit`.
pub(crate) fn duration(env: &mut JNIEnv<'_>, amount: i64, unit: &JObject<'_>) -> Throws<Duration> {
    let nanos = env.call_method(unit, "toNanos", "(J)J", &[amount.into()])?.j()?;
    Ok(Duration::from_nanos(nanos.try_into().unwrap_or(0)))
}

/// Converts a protobuf message.
pub(crate) fn message<M: WireMessage>(env: &mut JNIEnv<'_>, object: &JObject<'_>) -> Throws<M> {
    let array = env.call_method(object, "toByteArray", "()[B", &[])?.l()?;
    unpack(&bytes(env, &array)?).map_err(invalid)
}

/// Converts each element of a collection.
pub(crate) fn elements<T>(
    env: &mut JNIEnv<'_>,
    collection: &JObject<'_>,
    convert: impl Fn(&mut JNIEnv<'_>, &JObject<'_>) -> Throws<T>,
) -> Throws<Vec<T>> {
    let iterator = env.call_method(collection, "iterator", "()Ljava/util/Iterator;", &[])?.l()?;
    let mut all = Vec::new();
    while env.call_method(&iterator, "hasNext", "()Z", &[])?.z()? {
        all.push(env.with_local_frame(LOCAL_REFERENCES, |env| {
            let element = env.call_method(&iterator, "next", "()Ljava/lang/Object;", &[])?.l()?;
            convert(env, &element)
        })?);
    }
    Ok(all)
}

/// Creates a list with an object for each item.
pub(crate) fn list<'j, T>(
    env: &mut JNIEnv<'j>,
    items: &[T],
    convert: impl for<'k> Fn(&mut JNIEnv<'k>, &T) -> Throws<JObject<'k>>,
) -> Throws<JObject<'j>> {
    let list = env.new_object("java/util/ArrayList", "()V", &[])?;
    for item in items {
        env.with_local_frame(LOCAL_REFERENCES, |env| -> Throws<()> {
            let element = convert(env, item)?;
            env.call_method(&list, "add", "(Ljava/lang/Object;)Z", &[(&element).into()])?;
            Ok(())
        })?;
    }
    Ok(list)
}

pub(crate) fn status<'j>(env: &mut JNIEnv<'j>, status: Status) -> Throws<JObject<'j>> {
    Ok(env
        .get_static_field(
            "org/apache/mesos/Protos$Status",
            status.name(),
            "Lorg/apache/mesos/Protos$Status;",
        )?
        .l()?)
}

/// Number of objects that a callback, or the conversion of an element, refers to at most.
const LOCAL_REFERENCES: i32 = 32;

/// An argument of a callback. Classes are named within the package of Mesos.
pub(crate) enum Argument {
    Message(&'static str, Vec<u8>),
    Messages(&'static str, Vec<Vec<u8>>),
    Data(Bytes),
    Text(String),
    Number(i32),
}

impl Argument {
    pub(crate) fn of(class: &'static str, message: &impl WireMessage) -> Self {
        Self::Message(class, wire::encode(Format::Protobuf, message))
    }

    fn signature(&self) -> String {
        match self {
            Self::Message(class, _) => format!("Lorg/apache/mesos/{class};"),
            Self::Messages(..) => "Ljava/util/List;".to_owned(),
            Self::Data(_) => "[B".to_owned(),
            Self::Text(_) => "Ljava/lang/String;".to_owned(),
            Self::Number(_) => "I".to_owned(),
        }
    }
}

/// The scheduler or executor of the user, whose methods all take the driver first.
pub(crate) struct JavaCallbacks {
    machine: JavaVM,
    target: GlobalRef,
    driver: GlobalRef,
    interface: &'static str,
    /// A native thread would only find the classes of the system's loader.
    loader: GlobalRef,
}

impl JavaCallbacks {
    pub(crate) fn new(
        env: &mut JNIEnv<'_>,
        target: &JObject<'_>,
        driver: &JObject<'_>,
        interface: &'static str,
    ) -> Throws<Self> {
        libactor::log_to_stderr();
        let class = env.get_object_class(driver)?;
        let loader = env.call_method(class, "getClassLoader", "()Ljava/lang/ClassLoader;", &[])?.l()?;
        let target = env.new_global_ref(target)?;
        let driver = env.new_global_ref(driver)?;
        let loader = env.new_global_ref(loader)?;
        Ok(Self { machine: env.get_java_vm()?, target, driver, interface, loader })
    }

    /// Calls a method on this thread. Returns `false` after an exception, which is printed.
    pub(crate) fn call(&self, method: &str, arguments: &[Argument]) -> bool {
        let call = || {
            // Only attached during the call, as in Mesos: an idle driver does not keep the program from ending.
            let mut env = self.machine.attach_current_thread()?;
            let result = env.with_local_frame(LOCAL_REFERENCES, |env| self.invoke(env, method, arguments));
            env.exception_describe()?;
            env.exception_clear()?;
            result
        };
        call()
            .inspect_err(|Exception(_, error)| {
                tracing::error!(method, error, "callback failed; aborting the driver")
            })
            .is_ok()
    }

    fn invoke(&self, env: &mut JNIEnv<'_>, method: &str, arguments: &[Argument]) -> Throws<()> {
        let mut values: Vec<JValueOwned<'_>> = Vec::new();
        for argument in arguments {
            values.push(match argument {
                Argument::Message(class, encoded) => self.parse(env, class, encoded)?.into(),
                Argument::Messages(class, all) => {
                    list(env, all, |env, encoded| self.parse(env, class, encoded))?.into()
                }
                Argument::Data(data) => JObject::from(env.byte_array_from_slice(data)?).into(),
                Argument::Text(text) => JObject::from(env.new_string(text)?).into(),
                Argument::Number(number) => (*number).into(),
            });
        }
        let values: Vec<_> = [JValue::Object(&self.driver)]
            .into_iter()
            .chain(values.iter().map(JValueOwned::borrow))
            .collect();
        let signature: String = arguments.iter().map(Argument::signature).collect();
        env.call_method(
            &self.target,
            method,
            format!("(Lorg/apache/mesos/{};{signature})V", self.interface),
            &values,
        )?;
        Ok(())
    }

    fn parse<'j>(&self, env: &mut JNIEnv<'j>, name: &str, encoded: &[u8]) -> Throws<JObject<'j>> {
        let dotted = env.new_string(format!("org.apache.mesos.{}", name.replace('/', ".")))?;
        let class = env
            .call_method(
                &self.loader,
                "loadClass",
                "(Ljava/lang/String;)Ljava/lang/Class;",
                &[(&dotted).into()],
            )?
            .l()?;
        let array = env.byte_array_from_slice(encoded)?;
        Ok(env
            .call_static_method(
                JClass::from(class),
                "parseFrom",
                format!("([B)Lorg/apache/mesos/{name};"),
                &[(&array).into()],
            )?
            .l()?)
    }
}
