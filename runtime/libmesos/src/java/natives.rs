//! Implements the native (JNI) methods of the Java drivers, except for those that are simple enough
//! to be one-liners.

use super::callbacks::Receiver;
use super::{Result, each, message, optional, text, throw};
use crate::driver::{Callback, Driver, Status};
use crate::scheduler::{self, Settings, calls};
use crate::{executor, say};
use jni::errors::Error;
use jni::objects::JObject;
use jni::signature::FieldSignature;
use jni::strings::JNIStr;
use jni::{Env, JValue, jni_sig, jni_str};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tepui_mesos_v1::protobuf::encode;
use tepui_mesos_v1::reflect::Message;
use tepui_mesos_v1::v1::offer::Operation;
use tepui_mesos_v1::v1::scheduler::Call;

/// The Mesos release for which this library implements all native methods.
const VERSION: [i64; 3] = [1, 11, 0];

/// The maximum size of a call: the default of `--max_request_bytes`, minus space for IDs.
const CALL_BYTES_MAX: usize = 63 << 20;

/// The drivers, by the number in their field `__driver`. Unlike a pointer, a stale number is
/// harmless.
static DRIVERS: Mutex<BTreeMap<i64, Arc<Driver>>> = Mutex::new(BTreeMap::new());
static LAST_NUMBER: AtomicI64 = AtomicI64::new(0);

pub(super) fn initialize(env: &mut Env<'_>, this: &JObject<'_>) -> Result<()> {
    let number = LAST_NUMBER.fetch_add(1, Ordering::Relaxed) + 1;
    env.set_field(
        this,
        jni_str!("__driver"),
        jni_sig!("J"),
        JValue::Long(number),
    )?;
    DRIVERS.lock().insert(number, Arc::default());
    Ok(())
}

fn number(env: &mut Env<'_>, this: &JObject<'_>) -> Result<i64> {
    env.get_field(this, jni_str!("__driver"), jni_sig!("J"))?
        .j()
}

pub(super) fn finalize(env: &mut Env<'_>, this: &JObject<'_>) -> Result<()> {
    let number = number(env, this)?;
    let driver = DRIVERS.lock().remove(&number);
    // Stop without sending a teardown: another driver may have taken over the framework and its
    // tasks by now.
    driver.inspect(|driver| _ = driver.stop(false));
    Ok(())
}

pub(super) fn driver(env: &mut Env<'_>, this: &JObject<'_>) -> Result<Arc<Driver>> {
    let number = number(env, this)?;
    let driver = DRIVERS.lock().get(&number).cloned();
    driver.map_or_else(
        || throw(env, "IllegalStateException", "the driver is finalized"),
        Ok,
    )
}

/// Returns the Java constant of the enum `Protos.Status` that corresponds to `status`.
pub(super) fn status<'a>(env: &mut Env<'a>, status: Status) -> Result<JObject<'a>> {
    let name = match status {
        Status::NotStarted => jni_str!("DRIVER_NOT_STARTED"),
        Status::Running => jni_str!("DRIVER_RUNNING"),
        Status::Aborted => jni_str!("DRIVER_ABORTED"),
        Status::Stopped => jni_str!("DRIVER_STOPPED"),
    };
    let class = env.find_class(jni_str!("org/apache/mesos/Protos$Status"))?;
    env.get_static_field(&class, name, jni_sig!("Lorg/apache/mesos/Protos$Status;"))?
        .l()
}

/// A field of the driver; null if this release of the jar does not have it.
fn field<'a>(
    env: &mut Env<'a>,
    this: &JObject<'_>,
    name: &JNIStr,
    signature: FieldSignature<'_>,
) -> Result<JObject<'a>> {
    match env.get_field(this, name, signature) {
        Err(Error::FieldNotFound { .. }) => Ok(JObject::null()),
        value => value?.l(),
    }
}

fn acknowledges(env: &mut Env<'_>, this: &JObject<'_>) -> Result<bool> {
    env.get_field(this, jni_str!("implicitAcknowledgements"), jni_sig!("Z"))?
        .z()
}

pub(super) fn start_scheduler(env: &mut Env<'_>, this: &JObject<'_>) -> Result<Status> {
    let signature = jni_sig!("Lorg/apache/mesos/Protos$FrameworkInfo;");
    let info = field(env, this, jni_str!("framework"), signature)?;
    let signature = jni_sig!("Lorg/apache/mesos/Protos$Credential;");
    let credential = field(env, this, jni_str!("credential"), signature)?;
    let master = field(
        env,
        this,
        jni_str!("master"),
        jni_sig!("Ljava/lang/String;"),
    )?;
    let roles = field(
        env,
        this,
        jni_str!("suppressedRoles"),
        jni_sig!("Ljava/util/Collection;"),
    )?;
    let settings = Settings {
        info: message(env, &info)?,
        suppressed: if roles.is_null() {
            Vec::new()
        } else {
            each(env, &roles, text)?
        },
        master: text(env, &master)?,
        acknowledges: acknowledges(env, this)?,
        credential: optional(env, &credential)?,
    };
    let session = scheduler::Session::new(settings);
    start(
        env,
        this,
        "Scheduler",
        session.map(|one| async move |own: &Driver| one.run(own).await),
    )
}

pub(super) fn start_executor(env: &mut Env<'_>, this: &JObject<'_>) -> Result<Status> {
    let session = executor::Session::new();
    start(
        env,
        this,
        "Executor",
        session.map(|one| async move |own: &Driver| one.run(own).await),
    )
}

type Ended = std::result::Result<(), String>;

fn start(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    interface: &'static str,
    session: std::result::Result<impl AsyncFnOnce(&Driver) -> Ended + Send + 'static, String>,
) -> Result<Status> {
    let driver = driver(env, this)?;
    let receiver = Receiver::new(env, this, interface)?;
    if let Err(status) = driver.begin() {
        return Ok(status);
    }
    match session {
        Ok(session) => {
            driver.run(session);
            receiver.start(env, &driver)?;
            Ok(Status::Running)
        }
        // Report a malformed address on the caller's thread, as libmesos does.
        Err(why) => {
            say(&why);
            driver.abort();
            receiver.make(env, &Callback::error(why));
            Ok(Status::Aborted)
        }
    }
}

/// Sends `call` through the driver of the Java object `this`, and returns the driver's status. If
/// `call` is `None`, only returns the status.
pub(super) fn send(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    call: Option<impl Message>,
) -> Result<Status> {
    let driver = driver(env, this)?;
    match call.map(|call| encode(&call)) {
        None => Ok(driver.status()),
        // Reject an oversized call here. The server would close the connection, which would look
        // like a crash of the server.
        Some(call) if call.len() > CALL_BYTES_MAX => {
            let why = format!("a call has {} bytes: at most {CALL_BYTES_MAX}", call.len());
            throw(env, "IllegalArgumentException", &why)
        }
        Some(call) => Ok(driver.send(call)),
    }
}

/// Implements `reviveOffers` and `suppressOffers` with a list of roles. An empty list must not be
/// sent, because in the HTTP API it means all roles.
pub(super) fn for_roles(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    roles: &JObject<'_>,
    call: fn(Vec<String>) -> Call,
) -> Result<Status> {
    let roles = each(env, roles, text)?;
    send(env, this, (!roles.is_empty()).then(|| call(roles)))
}

/// An operation of `acceptOffers`.
pub(super) fn operation(env: &mut Env<'_>, object: &JObject<'_>) -> Result<Operation> {
    let operation: Operation = message(env, object)?;
    let why = "an operation must have no id: the Scheduler interface cannot receive its status";
    match operation.id {
        Some(_) => throw(env, "IllegalArgumentException", why),
        None => Ok(operation),
    }
}

pub(super) fn acknowledge(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    of: &JObject<'_>,
) -> Result<Status> {
    if acknowledges(env, this)? {
        let why = "this driver acknowledges updates automatically: construct it without implicit \
                 acknowledgements";
        return throw(env, "IllegalStateException", why);
    }
    let call = calls::acknowledge(&message(env, of)?);
    send(env, this, call)
}

pub(super) fn version<'a>(env: &mut Env<'a>) -> Result<JObject<'a>> {
    let class = env.find_class(jni_str!("org/apache/mesos/MesosNativeLibrary$Version"))?;
    env.new_object(&class, jni_sig!("(JJJ)V"), &VERSION.map(JValue::Long))
}

/// Sets the Java field `MesosNativeLibrary.loaded`, so that Mesos' jar does not try to load the
/// native library again, and so that `MesosNativeLibrary.version` works.
pub(super) fn loaded(env: &mut Env<'_>) -> Result<()> {
    let class = env.find_class(jni_str!("org/apache/mesos/MesosNativeLibrary"))?;
    env.set_static_field(
        &class,
        jni_str!("loaded"),
        jni_sig!("Z"),
        JValue::Bool(true),
    )
}

/// Throws from the constructor of a Java class that this library does not implement. `instead`
/// tells the user what to use.
pub(super) fn absent(env: &mut Env<'_>, class: &str, instead: &str) -> Result<()> {
    let why = format!("Tepui's libmesos has no {class}. {instead}");
    throw(env, "UnsupportedOperationException", &why)
}
