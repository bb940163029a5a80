//! The border to the Java virtual machine: exported methods, exceptions, handles, messages and callbacks.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use driver::Status;
use jni::errors::Error as JniError;
use jni::objects::{JByteArray, JClass, JObject, JString};
use jni::refs::Global;
use jni::signature::{FieldSignature, MethodSignature, RuntimeFieldSignature, RuntimeMethodSignature};
use jni::strings::JNIString;
use jni::{Env, EnvUnowned, JValue, JValueOwned, JavaVM, Outcome, jni_sig, jni_str};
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
            extern "system" fn native<'j>(mut env: jni::EnvUnowned<'j>, this: jni::objects::JObject<'j> $(, $argument: $type)*) -> $result {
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
extern "system" fn on_load(machine: *mut jni::sys::JavaVM, _reserved: *mut std::ffi::c_void) -> i32 {
    // A driver without one of its threads would leave the framework waiting forever.
    libactor::panics::abort_unless_contained();
    // SAFETY: the virtual machine passes a pointer to itself.
    let machine = unsafe { JavaVM::from_raw(machine) };
    let marked = machine.attach_current_thread_for_scope(|env| -> Throws<()> {
        let class = class(env, "org/apache/mesos/MesosNativeLibrary")?;
        Ok(env.set_static_field(class, jni_str!("loaded"), jni_sig!("Z"), true.into())?)
    });
    marked.map_or(jni::sys::JNI_ERR, |()| jni::sys::JNI_VERSION_1_6)
}

/// An exception to throw: its class and its message.
#[derive(Clone, Debug)]
pub(crate) struct Exception(pub(crate) &'static str, pub(crate) String);

pub(crate) type Throws<T> = Result<T, Exception>;

impl From<JniError> for Exception {
    fn from(error: JniError) -> Self {
        Self("java/lang/IllegalStateException", error.to_string())
    }
}

/// Returns the exception for an invalid argument.
pub(crate) fn invalid(reason: impl ToString) -> Exception {
    Exception("java/lang/IllegalArgumentException", reason.to_string())
}

/// Runs a native method, and throws its error unless an exception is pending already.
pub(crate) fn throwing<'j, T: Default>(
    env: &mut EnvUnowned<'j>,
    method: impl FnOnce(&mut Env<'j>) -> Throws<T>,
) -> T {
    let outcome = env.with_env_no_catch(|env| method(env).inspect_err(|exception| throw(env, exception)));
    if let Outcome::Ok(value) = outcome.into_outcome() { value } else { T::default() }
}

fn throw(env: &mut Env<'_>, Exception(name, message): &Exception) {
    if env.exception_check() {
        return;
    }
    // A successful throw is reported as the error `JavaException`.
    let thrown = class(env, name).and_then(|class| env.throw_new(class, JNIString::from(message)));
    if !matches!(thrown, Ok(()) | Err(JniError::JavaException)) {
        tracing::error!(class = name, message, "cannot throw an exception");
    }
}

/// Finds a class with the loader of the running native method.
///
/// If a method of [`Env`] gets the name of a class, it prefers the thread's context loader, which may have another copy of the jar.
fn class<'j>(env: &mut Env<'j>, name: &str) -> Result<JClass<'j>, JniError> {
    env.find_class(JNIString::from(name))
}

/// Calls the constructor of a class.
pub(crate) fn new_object<'j>(
    env: &mut Env<'j>,
    class_name: &str,
    signature: &MethodSignature<'_, '_>,
    arguments: &[JValue<'_>],
) -> Throws<JObject<'j>> {
    let class = class(env, class_name)?;
    Ok(env.new_object(class, signature, arguments)?)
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
    env: &mut Env<'_>,
    object: &JObject<'_>,
    field: &str,
    value: Arc<dyn Any + Send + Sync>,
) -> Throws<()> {
    Ok(env.set_field(object, JNIString::from(field), jni_sig!("J"), handle(value).into())?)
}

/// Returns the value that a field owns.
pub(crate) fn attached<T: Any + Send + Sync>(
    env: &mut Env<'_>,
    object: &JObject<'_>,
    field: &str,
) -> Throws<Arc<T>> {
    let number = env.get_field(object, JNIString::from(field), jni_sig!("J"))?.j()?;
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
pub(crate) fn release(env: &mut Env<'_>, object: &JObject<'_>, field: &str) -> Throws<()> {
    let number = env.get_field(object, JNIString::from(field), jni_sig!("J"))?.j()?;
    release_handle(number);
    Ok(())
}

/// Drops the value of a handle.
pub(crate) fn release_handle(number: i64) {
    let _dropped_without_the_lock = lock(&HANDLES).remove(&number);
}

/// Reads a field whose class is in the package of Mesos.
pub(crate) fn field<'j>(
    env: &mut Env<'j>,
    object: &JObject<'_>,
    name: &str,
    class: &str,
) -> Throws<JObject<'j>> {
    let signature = RuntimeFieldSignature::from_str(format!("Lorg/apache/mesos/{class};"))?;
    Ok(env.get_field(object, JNIString::from(name), signature.field_signature())?.l()?)
}

/// Reads a field that older jars lack.
pub(crate) fn newer_field<'j>(
    env: &mut Env<'j>,
    object: &JObject<'_>,
    name: &str,
    signature: &FieldSignature<'_>,
) -> Throws<Option<JValueOwned<'j>>> {
    match env.get_field(object, JNIString::from(name), signature) {
        Err(JniError::FieldNotFound { .. }) => Ok(None),
        value => Ok(Some(value?)),
    }
}

pub(crate) fn text(env: &mut Env<'_>, string: &JObject<'_>) -> Throws<String> {
    Ok(env.as_cast::<JString<'_>>(string)?.try_to_string(env)?)
}

pub(crate) fn bytes(env: &Env<'_>, array: &JObject<'_>) -> Throws<Bytes> {
    Ok(env.convert_byte_array(&*env.as_cast::<JByteArray<'_>>(array)?)?.into())
}

/// Converts an amount of a `TimeUnit`.
pub(crate) fn duration(env: &mut Env<'_>, amount: i64, unit: &JObject<'_>) -> Throws<Duration> {
    let nanos = env.call_method(unit, jni_str!("toNanos"), jni_sig!("(J)J"), &[amount.into()])?.j()?;
    Ok(Duration::from_nanos(nanos.try_into().unwrap_or(0)))
}

/// Converts a protobuf message.
pub(crate) fn message<M: WireMessage>(env: &mut Env<'_>, object: &JObject<'_>) -> Throws<M> {
    let array = env.call_method(object, jni_str!("toByteArray"), jni_sig!("()[B"), &[])?.l()?;
    unpack(&bytes(env, &array)?).map_err(invalid)
}

/// Converts each element of a collection.
pub(crate) fn elements<T>(
    env: &mut Env<'_>,
    collection: &JObject<'_>,
    convert: impl Fn(&mut Env<'_>, &JObject<'_>) -> Throws<T>,
) -> Throws<Vec<T>> {
    let iterator =
        env.call_method(collection, jni_str!("iterator"), jni_sig!("()Ljava/util/Iterator;"), &[])?.l()?;
    let mut all = Vec::new();
    while env.call_method(&iterator, jni_str!("hasNext"), jni_sig!("()Z"), &[])?.z()? {
        all.push(env.with_local_frame(LOCAL_REFERENCES, |env| {
            let element =
                env.call_method(&iterator, jni_str!("next"), jni_sig!("()Ljava/lang/Object;"), &[])?.l()?;
            convert(env, &element)
        })?);
    }
    Ok(all)
}

/// Creates a list with an object for each item.
pub(crate) fn list<'j, T>(
    env: &mut Env<'j>,
    items: &[T],
    convert: impl for<'k> Fn(&mut Env<'k>, &T) -> Throws<JObject<'k>>,
) -> Throws<JObject<'j>> {
    let list = new_object(env, "java/util/ArrayList", &jni_sig!("()V"), &[])?;
    for item in items {
        env.with_local_frame(LOCAL_REFERENCES, |env| -> Throws<()> {
            let element = convert(env, item)?;
            env.call_method(&list, jni_str!("add"), jni_sig!("(Ljava/lang/Object;)Z"), &[(&element).into()])?;
            Ok(())
        })?;
    }
    Ok(list)
}

pub(crate) fn status<'j>(env: &mut Env<'j>, status: Status) -> Throws<JObject<'j>> {
    let class = class(env, "org/apache/mesos/Protos$Status")?;
    let signature = jni_sig!("Lorg/apache/mesos/Protos$Status;");
    Ok(env.get_static_field(class, JNIString::from(status.name()), signature)?.l()?)
}

/// Number of objects that a callback, or the conversion of an element, refers to at most.
const LOCAL_REFERENCES: usize = 32;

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
    target: Global<JObject<'static>>,
    driver: Global<JObject<'static>>,
    interface: &'static str,
    /// A native thread would only find the classes of the system's loader.
    loader: Global<JObject<'static>>,
}

impl JavaCallbacks {
    pub(crate) fn new(
        env: &mut Env<'_>,
        target: &JObject<'_>,
        driver: &JObject<'_>,
        interface: &'static str,
    ) -> Throws<Self> {
        libactor::log_to_stderr();
        let class = env.get_object_class(driver)?;
        let loader = env
            .call_method(class, jni_str!("getClassLoader"), jni_sig!("()Ljava/lang/ClassLoader;"), &[])?
            .l()?;
        let target = env.new_global_ref(target)?;
        let driver = env.new_global_ref(driver)?;
        let loader = env.new_global_ref(loader)?;
        Ok(Self { machine: env.get_java_vm()?, target, driver, interface, loader })
    }

    /// Calls a method on this thread. Returns `false` after an exception, which is printed.
    pub(crate) fn call(&self, method: &str, arguments: &[Argument]) -> bool {
        // Only attached during the call, as in Mesos: an idle driver does not keep the program from ending.
        let result = self.machine.attach_current_thread_for_scope(|env| {
            let result = env.with_local_frame(LOCAL_REFERENCES, |env| self.invoke(env, method, arguments));
            env.exception_describe();
            env.exception_clear();
            result
        });
        result
            .inspect_err(|Exception(_, error)| {
                tracing::error!(method, error, "callback failed; aborting the driver")
            })
            .is_ok()
    }

    fn invoke(&self, env: &mut Env<'_>, method: &str, arguments: &[Argument]) -> Throws<()> {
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
        let signature =
            RuntimeMethodSignature::from_str(format!("(Lorg/apache/mesos/{};{signature})V", self.interface))?;
        env.call_method(&self.target, JNIString::from(method), signature.method_signature(), &values)?;
        Ok(())
    }

    fn parse<'j>(&self, env: &mut Env<'j>, name: &str, encoded: &[u8]) -> Throws<JObject<'j>> {
        let dotted = env.new_string(format!("org.apache.mesos.{}", name.replace('/', ".")))?;
        let class = env
            .call_method(
                &self.loader,
                jni_str!("loadClass"),
                jni_sig!("(Ljava/lang/String;)Ljava/lang/Class;"),
                &[(&dotted).into()],
            )?
            .l()?;
        let array = env.byte_array_from_slice(encoded)?;
        let class = env.cast_local::<JClass<'_>>(class)?;
        let signature = RuntimeMethodSignature::from_str(format!("([B)Lorg/apache/mesos/{name};"))?;
        Ok(env
            .call_static_method(
                class,
                jni_str!("parseFrom"),
                signature.method_signature(),
                &[(&array).into()],
            )?
            .l()?)
    }
}
