//! The interface to the JVM: the exported symbols, their implementations, and the callbacks.
//!
//! Some jars shade (rename) the protobuf library, so messages cross the boundary only as bytes,
//! through `toByteArray` and `parseFrom`.

mod callbacks;
mod exports;
mod natives;

use jni::objects::{JByteArray, JObject, JString};
use jni::strings::JNIString;
use jni::{Env, errors, jni_sig, jni_str};
use tepui_mesos_v1::protobuf::decode;
use tepui_mesos_v1::reflect::Message;

type Result<T> = errors::Result<T>;

/// Throws an exception of a class in `java.lang`.
fn throw<T>(env: &mut Env<'_>, class: &str, message: &str) -> Result<T> {
    let class = env.find_class(JNIString::from(format!("java/lang/{class}")))?;
    env.throw_new(&class, JNIString::from(message))?;
    Err(errors::Error::JavaException)
}

fn required(env: &mut Env<'_>, object: &JObject<'_>, what: &str) -> Result<()> {
    match object.is_null() {
        true => throw(env, "NullPointerException", &format!("the {what} is null")),
        false => Ok(()),
    }
}

fn bytes(env: &mut Env<'_>, array: &JObject<'_>) -> Result<Vec<u8>> {
    required(env, array, "data")?;
    let array = env.as_cast::<JByteArray<'_>>(array)?;
    env.convert_byte_array(&*array)
}

fn text(env: &mut Env<'_>, string: &JObject<'_>) -> Result<String> {
    required(env, string, "String")?;
    env.as_cast::<JString<'_>>(string)?.try_to_string(env)
}

/// Reads a message of the Java binding. Its fields have the numbers of the HTTP API.
fn message<M: Message>(env: &mut Env<'_>, object: &JObject<'_>) -> Result<M> {
    required(env, object, M::NAME)?;
    let array = env.call_method(object, jni_str!("toByteArray"), jni_sig!("()[B"), &[])?;
    let array = array.l()?;
    let decoded = decode(&bytes(env, &array)?);
    env.delete_local_ref(array);
    decoded.or_else(|why| {
        throw(
            env,
            "IllegalArgumentException",
            &format!("{}: {why}", M::NAME),
        )
    })
}

fn optional<M: Message>(env: &mut Env<'_>, object: &JObject<'_>) -> Result<Option<M>> {
    (!object.is_null())
        .then(|| message(env, object))
        .transpose()
}

/// Iterates over a Java `Collection`, converts each element with `read`, and returns the results.
fn each<T>(
    env: &mut Env<'_>,
    collection: &JObject<'_>,
    read: fn(&mut Env<'_>, &JObject<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    required(env, collection, "Collection")?;
    let signature = jni_sig!("()Ljava/util/Iterator;");
    let iterator = env
        .call_method(collection, jni_str!("iterator"), signature, &[])?
        .l()?;
    let mut all = Vec::new();
    while env
        .call_method(&iterator, jni_str!("hasNext"), jni_sig!("()Z"), &[])?
        .z()?
    {
        let signature = jni_sig!("()Ljava/lang/Object;");
        let element = env
            .call_method(&iterator, jni_str!("next"), signature, &[])?
            .l()?;
        all.push(read(env, &element)?);
        env.delete_local_ref(element);
    }
    Ok(all)
}
