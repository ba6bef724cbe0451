//! The remote shell. As with `ssh`, the words of the command are joined and given to `sh`.

use crate::frame::{CHUNK_BYTES, Frame, unexpected};
use crate::{FAILED, cannot};
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::os::unix::process::parent_id;

/// Returns the command's exit code.
pub fn run(arguments: &[OsString]) -> io::Result<u8> {
    let (socket, host, words) = match arguments {
        [socket, host, words @ ..] if !words.is_empty() => (socket, host, words),
        _ => return Err(io::Error::other("usage: $TEPUI_GANG_RSH HOST COMMAND..")),
    };
    let parent = parent_id();
    let address = SocketAddr::from_abstract_name(socket.as_bytes())?;
    let connected = UnixStream::connect_addr(&address);
    let mut stream = connected.map_err(cannot("connect to this task's member program"))?;
    let command = words.join(" ".as_ref());
    let request = [
        Frame::Connect(host.as_bytes().to_vec()).encode(),
        Frame::Run(command.as_bytes().to_vec()).encode(),
    ];
    stream.write_all(&request.concat())?;
    let input = stream.try_clone()?;
    // Never join this thread: the command can exit before the input ends.
    std::thread::spawn(move || send_input(input));
    loop {
        let Ok(frame) = Frame::receive_blocking(&mut stream) else {
            if parent_id() != parent {
                // The `mpirun` of Open MPI 5 exits before its remote shells, and so the job can end
                // while they still run. No process waits for this result.
                return Ok(FAILED);
            }
            let host = host.display();
            return Err(io::Error::other(format!("lost the connection to {host}")));
        };
        match frame {
            Frame::Stdout(bytes) => {
                let mut stdout = io::stdout();
                stdout.write_all(&bytes)?;
                stdout.flush()?;
            }
            Frame::Stderr(bytes) => io::stderr().write_all(&bytes)?,
            Frame::Exit(code) => return Ok(code),
            _ => return Err(unexpected()),
        }
    }
}

fn send_input(mut stream: UnixStream) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let length = match io::stdin().read(&mut buffer) {
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            // An input that cannot be read counts as empty.
            Err(_) => 0,
        };
        stream.write_all(&Frame::Stdin(buffer[..length].to_vec()).encode())?;
        if length == 0 {
            return Ok(());
        }
    }
}
