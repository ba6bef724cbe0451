//! Calls the user's `Scheduler` or `Executor`.

use super::{Result, exports};
use crate::driver::{Argument, Callback, Driver};
use crate::say;
use jni::objects::{JClass, JObject};
use jni::refs::Global;
use jni::signature::{RuntimeFieldSignature, RuntimeMethodSignature};
use jni::strings::JNIString;
use jni::{Env, JValue, JValueOwned, jni_sig, jni_str};
use std::collections::BTreeMap;
use std::sync::Arc;

const PACKAGE: &str = "org/apache/mesos";

/// The classes of the messages in callbacks.
const CLASSES: [&str; 12] = [
    "ExecutorID",
    "ExecutorInfo",
    "FrameworkID",
    "FrameworkInfo",
    "MasterInfo",
    "Offer",
    "OfferID",
    "SlaveID",
    "SlaveInfo",
    "TaskID",
    "TaskInfo",
    "TaskStatus",
];

/// The same stack size as libmesos' threads had. Rust's default is too small for Scala's deep call
/// stacks.
const STACK_BYTES: usize = 8 << 20;

/// The maximum number of JNI local references that one callback needs at a time.
const REFERENCES_MAX: usize = 32;

/// The Java objects that callbacks need. These references keep a running driver from being garbage
/// collected.
pub struct Receiver {
    /// The name of the Java interface that receives the callbacks: `Scheduler` or `Executor`.
    interface: &'static str,
    driver: Global<JObject<'static>>,
    user: Global<JObject<'static>>,
    /// The message classes, resolved in advance because a native thread would search only the
    /// system class loader.
    classes: BTreeMap<&'static str, Global<JClass<'static>>>,
    /// The context class loader of the thread that has started the driver.
    loader: Global<JObject<'static>>,
}

impl Receiver {
    pub fn new(env: &mut Env<'_>, driver: &JObject<'_>, interface: &'static str) -> Result<Self> {
        let signature = RuntimeFieldSignature::from_str(format!("L{PACKAGE}/{interface};"))?;
        let field = JNIString::from(interface.to_lowercase());
        let user = env
            .get_field(driver, field, signature.field_signature())?
            .l()?;
        let mut classes = BTreeMap::new();
        for name in CLASSES {
            let class = env.find_class(JNIString::from(format!("{PACKAGE}/Protos${name}")))?;
            classes.insert(name, env.new_global_ref(&class)?);
            env.delete_local_ref(class);
        }
        let thread = current_thread(env)?;
        let signature = jni_sig!("()Ljava/lang/ClassLoader;");
        let loader = env.call_method(thread, jni_str!("getContextClassLoader"), signature, &[])?;
        Ok(Receiver {
            interface,
            driver: env.new_global_ref(driver)?,
            user: env.new_global_ref(user)?,
            classes,
            loader: env.new_global_ref(loader.l()?)?,
        })
    }

    /// Invokes the driver's callbacks on a new thread, as long as the driver runs.
    pub fn start(self, env: &mut Env<'_>, driver: &Arc<Driver>) -> Result<()> {
        let vm = env.get_java_vm()?;
        let own = Arc::clone(driver);
        let run = move || {
            let ran = exports::as_daemon(&vm, |env| {
                let thread = current_thread(env)?;
                let loader = JValue::Object(&self.loader);
                let signature = jni_sig!("(Ljava/lang/ClassLoader;)V");
                env.call_method(
                    thread,
                    jni_str!("setContextClassLoader"),
                    signature,
                    &[loader],
                )?;
                own.deliver(|callback| self.make(env, callback));
                drop(self);
                Ok(())
            });
            if let Err(error) = ran {
                say(&format!("cannot make callbacks: {error}"));
                own.abort();
            }
        };
        let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
        if let Err(error) = builder.name("libmesos".into()).spawn(run) {
            say(&format!("cannot start a thread: {error}"));
            driver.abort();
        }
        Ok(())
    }

    /// Invokes one callback. If it fails, prints the exception and returns false.
    pub fn make(&self, env: &mut Env<'_>, callback: &Callback) -> bool {
        let made = env.with_local_frame(REFERENCES_MAX, |env| self.call(env, callback));
        if env.exception_check() {
            env.exception_describe();
            env.exception_clear();
        } else if let Err(error) = &made {
            say(&format!("cannot call {}: {error}", callback.method));
        }
        made.is_ok()
    }

    fn call(&self, env: &mut Env<'_>, callback: &Callback) -> Result<()> {
        let mut types = format!("L{PACKAGE}/{}Driver;", self.interface);
        let mut values = Vec::new();
        for argument in &callback.arguments {
            let (kind, value) = self.value(env, argument)?;
            types.push_str(&kind);
            values.push(value);
        }
        let signature = RuntimeMethodSignature::from_str(format!("({types})V"))?;
        let mut all = vec![JValue::Object(&self.driver)];
        all.extend(values.iter().map(JValueOwned::borrow));
        let method = JNIString::from(callback.method);
        env.call_method(&self.user, method, signature.method_signature(), &all)
            .map(drop)
    }

    /// Converts an argument of a callback to Java. Returns its type as written in a JNI signature,
    /// and its Java value.
    fn value<'a>(&self, env: &mut Env<'a>, of: &Argument) -> Result<(String, JValueOwned<'a>)> {
        let (kind, object): (String, JObject<'a>) = match of {
            Argument::Number(number) => return Ok(("I".into(), JValueOwned::Int(*number))),
            Argument::Bytes(bytes) => ("[B".into(), env.byte_array_from_slice(bytes)?.into()),
            Argument::Text(text) => ("Ljava/lang/String;".into(), env.new_string(text)?.into()),
            Argument::Message(class, bytes) => (type_of(class), self.parse(env, class, bytes)?),
            Argument::List(class, all) => {
                let list = env.new_object(jni_str!("java/util/ArrayList"), jni_sig!("()V"), &[])?;
                for bytes in all {
                    let element = self.parse(env, class, bytes)?;
                    let signature = jni_sig!("(Ljava/lang/Object;)Z");
                    env.call_method(&list, jni_str!("add"), signature, &[(&element).into()])?;
                    env.delete_local_ref(element);
                }
                ("Ljava/util/List;".into(), list)
            }
        };
        Ok((kind, JValueOwned::Object(object)))
    }

    fn parse<'a>(&self, env: &mut Env<'a>, class: &str, bytes: &[u8]) -> Result<JObject<'a>> {
        let array = env.byte_array_from_slice(bytes)?;
        let signature = RuntimeMethodSignature::from_str(format!("([B){}", type_of(class)))?;
        let class = &self.classes[class];
        let signature = signature.method_signature();
        let parsed =
            env.call_static_method(class, jni_str!("parseFrom"), signature, &[(&array).into()]);
        env.delete_local_ref(array);
        parsed?.l()
    }
}

fn type_of(class: &str) -> String {
    format!("L{PACKAGE}/Protos${class};")
}

fn current_thread<'a>(env: &mut Env<'a>) -> Result<JObject<'a>> {
    let class = env.find_class(jni_str!("java/lang/Thread"))?;
    let signature = jni_sig!("()Ljava/lang/Thread;");
    env.call_static_method(&class, jni_str!("currentThread"), signature, &[])?
        .l()
}
