//! The symbols that the JVM looks for. This is the library's only module with `unsafe`.
//!
//! Each function is sound if Java declares the method with the same arguments, as all jars from
//! 0.28 to 1.11 do. Overloaded methods have their types in the symbol. `with_env` catches panics.
#![allow(unsafe_code)]

use super::natives::{self, absent, driver};
use super::{Result, bytes, each, message, optional, text};
use crate::driver::Status;
use crate::executor;
use crate::scheduler::calls;
use jni::errors::ThrowRuntimeExAndDefault;
use jni::objects::JObject;
use jni::{Env, EnvUnowned, JavaVM, sys};
use nix::libc::{Elf64_Phdr, PT_GNU_EH_FRAME, PT_LOAD, dl_iterate_phdr, dl_phdr_info};
use std::ffi::{c_int, c_void};
use std::ptr::null_mut;
use tepui_mesos_v1::reflect::Message;

/// Declares native methods of one class. `$finish` turns the value of a body into the result.
/// Arguments are objects unless they have a type.
macro_rules! export {
    ($class:literal, $env:ident, $this:ident, $finish:ident -> $result:ty;
        $($method:literal ($($argument:ident $(: $kind:ty)?),*) => $body:expr;)*) => { $(
        const _: () = {
            #[unsafe(export_name = concat!("Java_org_apache_mesos_", $class, "_", $method))]
            extern "system" fn native<'a>(
                mut unowned: EnvUnowned<'a>,
                $this: JObject<'a>,
                $($argument: export!(@type $($kind)?)),*
            ) -> $result {
                let run = |$env: &mut Env<'a>| {
                    let value = $body;
                    $finish($env, &$this, value)
                };
                unowned.with_env(run).resolve::<ThrowRuntimeExAndDefault>()
            }
        };
    )* };
    (@type) => { JObject<'_> };
    (@type $kind:ty) => { $kind };
}

fn as_it_is<T>(_: &mut Env<'_>, _: &JObject<'_>, result: Result<T>) -> Result<T> {
    result
}

fn status<'a>(env: &mut Env<'a>, _: &JObject<'_>, status: Status) -> Result<JObject<'a>> {
    natives::status(env, status)
}

fn sent<'a>(env: &mut Env<'a>, this: &JObject<'_>, call: impl Message) -> Result<JObject<'a>> {
    let status = natives::send(env, this, Some(call))?;
    natives::status(env, status)
}

export! { "MesosSchedulerDriver", env, this, as_it_is -> ();
    "initialize"() => natives::initialize(env, &this);
    "finalize"() => natives::finalize(env, &this);
}

export! { "MesosSchedulerDriver", env, this, status -> JObject<'a>;
    "start"() => natives::start_scheduler(env, &this)?;
    // `failover` is a `u8`, because JNI passes a Java boolean as a byte.
    "stop"(failover: u8) => driver(env, &this)?.stop(failover == 0);
    "abort"() => driver(env, &this)?.abort();
    "join"() => driver(env, &this)?.join();
    "acknowledgeStatusUpdate"(update) => natives::acknowledge(env, &this, &update)?;
}

export! { "MesosSchedulerDriver", env, this, sent -> JObject<'a>;
    "requestResources"(requests) => calls::request(each(env, &requests, message)?);
    "launchTasks__Lorg_apache_mesos_Protos_00024OfferID_2Ljava_util_Collection_2\
        Lorg_apache_mesos_Protos_00024Filters_2"(offer, tasks, filters) => {
        let offer = message(env, &offer)?;
        let tasks = each(env, &tasks, message)?;
        calls::launch(vec![offer], tasks, optional(env, &filters)?)
    };
    "launchTasks__Ljava_util_Collection_2Ljava_util_Collection_2\
        Lorg_apache_mesos_Protos_00024Filters_2"(offers, tasks, filters) => {
        let offers = each(env, &offers, message)?;
        let tasks = each(env, &tasks, message)?;
        calls::launch(offers, tasks, optional(env, &filters)?)
    };
    "acceptOffers"(offers, operations, filters) => {
        let operations = each(env, &operations, natives::operation)?;
        calls::accept(each(env, &offers, message)?, operations, optional(env, &filters)?)
    };
    "declineOffer"(offer, filters) => {
        calls::decline(vec![message(env, &offer)?], optional(env, &filters)?)
    };
    "killTask"(task) => calls::kill(message(env, &task)?);
    "reviveOffers__"() => calls::revive(Vec::new());
    "suppressOffers__"() => calls::suppress(Vec::new());
    "sendFrameworkMessage"(executor, agent, data) => {
        calls::message(message(env, &executor)?, message(env, &agent)?, bytes(env, &data)?)
    };
    "reconcileTasks"(statuses) => calls::reconcile(each(env, &statuses, message)?);
    "updateFramework"(info, suppressed) => {
        calls::update(message(env, &info)?, each(env, &suppressed, text)?, None)
    };
    "updateFrameworkWithConstraints"(info, suppressed, constraints) => {
        let info = message(env, &info)?;
        let suppressed = each(env, &suppressed, text)?;
        calls::update(info, suppressed, optional(env, &constraints)?)
    };
}

export! { "MesosSchedulerDriver", env, this, status -> JObject<'a>;
    "reviveOffers__Ljava_util_Collection_2"(roles) => {
        natives::for_roles(env, &this, &roles, calls::revive)?
    };
    "suppressOffers__Ljava_util_Collection_2"(roles) => {
        natives::for_roles(env, &this, &roles, calls::suppress)?
    };
}

export! { "MesosExecutorDriver", env, this, as_it_is -> ();
    "initialize"() => natives::initialize(env, &this);
    "finalize"() => natives::finalize(env, &this);
}

export! { "MesosExecutorDriver", env, this, status -> JObject<'a>;
    "start"() => natives::start_executor(env, &this)?;
    "stop"() => driver(env, &this)?.stop(false);
    "abort"() => driver(env, &this)?.abort();
    "join"() => driver(env, &this)?.join();
}

export! { "MesosExecutorDriver", env, this, sent -> JObject<'a>;
    "sendStatusUpdate"(update) => executor::update(message(env, &update)?);
    "sendFrameworkMessage"(data) => executor::message(bytes(env, &data)?);
}

export! { "MesosNativeLibrary", env, class, as_it_is -> JObject<'a>;
    "_1version"() => natives::version(env);
}

const STATE: &str = "Keep the state in ZooKeeper with a Java client, such as Curator. Instead of \
                     Marathon and Chronos, use `tepui service` and `tepui cron`";
const V1: &str = "Use MesosSchedulerDriver, or the HTTP API at /api/v1/scheduler";

// One symbol without arguments serves all overloads, because in the calling convention the caller
// cleans up the arguments. The `finalize` methods are needed because Java finalizes these objects
// even though their constructors throw.
export! { "state", env, this, as_it_is -> ();
    "LevelDBState_initialize"() => absent(env, "LevelDBState", STATE);
    "LogState_initialize"() => absent(env, "LogState", STATE);
    "LogState_finalize"() => Ok(());
    "ZooKeeperState_initialize"() => absent(env, "ZooKeeperState", STATE);
    "AbstractState_finalize"() => Ok(());
}

export! { "Log", env, this, as_it_is -> ();
    "initialize"() => absent(env, "replicated Log", STATE);
    "finalize"() => Ok(());
}

export! { "v1_scheduler", env, this, as_it_is -> ();
    "V0Mesos_initialize"() => absent(env, "V0Mesos", V1);
    "V0Mesos_finalize"() => Ok(());
    "V1Mesos_initialize"() => absent(env, "V1Mesos", V1);
    "V1Mesos_finalize"() => Ok(());
}

#[unsafe(no_mangle)]
extern "system" fn JNI_OnLoad(vm: *mut sys::JavaVM, _reserved: *mut c_void) -> sys::jint {
    // A program may load this library itself before the jar does. Ignore a failure here: the jar
    // then loads the library again, which has no effect.
    let _ = std::panic::catch_unwind(|| {
        // SAFETY: `vm` is a valid pointer to the running JVM, which passes it to this function.
        unsafe { JavaVM::from_raw(vm) }.attach_current_thread_for_scope(natives::loaded)
    });
    sys::JNI_VERSION_1_6
}

/// Runs `work` with this thread attached to the JVM as a daemon thread, which the `jni` crate does
/// not support. As with libmesos, a running driver must not keep the JVM from exiting.
pub(super) fn as_daemon(vm: &JavaVM, work: impl FnOnce(&mut Env<'_>) -> Result<()>) -> Result<()> {
    let raw = vm.get_raw();
    let mut env = null_mut();
    let mut arguments = sys::JavaVMAttachArgs {
        version: sys::JNI_VERSION_1_6,
        name: c"libmesos".as_ptr().cast_mut(),
        group: null_mut(),
    };
    let arguments = (&raw mut arguments).cast();
    // SAFETY: `raw` is the running JVM, which only reads the arguments, and only during the call.
    let code = unsafe { ((**raw).v1_4.AttachCurrentThreadAsDaemon)(raw, &raw mut env, arguments) };
    jni::errors::jni_error_code_to_result(code)?;
    let result = vm.attach_current_thread_for_scope(work);
    // SAFETY: this thread is attached, and has no Java frame and no local reference any more.
    unsafe { ((**raw).v1_1.DetachCurrentThread)(raw) };
    result
}

// Panics require an unwinder. Linking one statically avoids a dependency on `libgcc_s`.
#[link(name = "gcc_eh", kind = "static", modifiers = "+whole-archive,-bundle")]
unsafe extern "C" {}

/// The start of glibc's `struct dl_find_object`, on the 64-bit processors.
#[repr(C)]
struct DlFindObject {
    unused: [usize; 4],
    frames: usize,
}

/// Finds the unwind table for the code at `address`. Only glibc 2.35 and later provide this
/// function, and the dynamic loader prefers glibc's version. Without this fallback, hosts with an
/// older glibc could not load the library.
#[unsafe(no_mangle)]
unsafe extern "C" fn _dl_find_object(address: usize, found: *mut DlFindObject) -> c_int {
    unsafe extern "C" fn visit(object: *mut dl_phdr_info, _: usize, sought: *mut c_void) -> c_int {
        // SAFETY: glibc passes a valid description of a loaded object, and `sought` is the pointer
        // to a `usize` that was given to `dl_iterate_phdr` below.
        let (object, sought) = unsafe { (&*object, &mut *sought.cast::<usize>()) };
        // SAFETY: `dlpi_phdr` points to `dlpi_phnum` program headers.
        let all = unsafe { std::slice::from_raw_parts(object.dlpi_phdr, object.dlpi_phnum.into()) };
        let of = |kind| all.iter().filter(move |header| header.p_type == kind);
        let start = |header: &Elf64_Phdr| object.dlpi_addr.wrapping_add(header.p_vaddr) as usize;
        let has = |header| sought.wrapping_sub(start(header)) < header.p_memsz as usize;
        let frames = if of(PT_LOAD).any(has) {
            of(PT_GNU_EH_FRAME).next()
        } else {
            None
        };
        frames
            .map(|header| *sought = start(header))
            .is_some()
            .into()
    }
    let mut sought = address;
    // SAFETY: `visit` expects a pointer to a `usize`, and `sought` outlives the call.
    if unsafe { dl_iterate_phdr(Some(visit), (&raw mut sought).cast()) } == 0 {
        return -1;
    }
    let unused = [0; 4];
    let frames = sought;
    // SAFETY: the unwinder passes a pointer that is valid for the whole struct.
    unsafe { found.write(DlFindObject { unused, frames }) };
    0
}
