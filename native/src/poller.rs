//! Which sockets can be read: epoll of Linux.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

/// So many events are taken at once.
const EVENTS_MAX: usize = 256;

/// Waits for sockets. It says once for each arrival of bytes that a socket can be read.
#[derive(Default)]
pub struct Poller {
    /// None in the default, which takes no sockets and has no events.
    epoll: Option<OwnedFd>,
}

/// A socket that can be read, or that has the room that was waited for.
pub struct Event {
    pub number: u64,
    /// Whether the other side has said its last, or the connection has failed.
    pub is_last: bool,
}

impl Poller {
    pub fn open() -> io::Result<Self> {
        // SAFETY: the call takes no memory, and the new descriptor belongs to nobody else.
        let descriptor = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        if descriptor < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: as above.
        Ok(Poller { epoll: Some(unsafe { OwnedFd::from_raw_fd(descriptor) }) })
    }

    pub fn descriptor(&self) -> RawFd {
        self.epoll.as_ref().map_or(-1, AsRawFd::as_raw_fd)
    }

    pub fn add(&self, socket: &impl AsRawFd, number: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_ADD, socket, number, 0)
    }

    /// Says again that the socket can be read, if it can.
    pub fn renew(&self, socket: &impl AsRawFd, number: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_MOD, socket, number, 0)
    }

    /// Says too when the socket has room for more, until `renew` is called.
    pub fn wait_for_room(&self, socket: &impl AsRawFd, number: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_MOD, socket, number, libc::EPOLLOUT)
    }

    pub fn remove(&self, socket: &impl AsRawFd) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_DEL, socket, 0, 0)
    }

    fn control(&self, operation: i32, socket: &impl AsRawFd, number: u64, also: i32) -> io::Result<()> {
        let events = (libc::EPOLLIN | libc::EPOLLRDHUP | libc::EPOLLET | also) as u32;
        let mut event = libc::epoll_event { events, u64: number };
        // SAFETY: both descriptors are open as long as their owners are borrowed, and the event lives during the call.
        let result = unsafe { libc::epoll_ctl(self.descriptor(), operation, socket.as_raw_fd(), &mut event) };
        if result < 0 {
            Err(io::Error::last_os_error())
        } else {
            Ok(())
        }
    }

    /// What has happened since the last call.
    pub fn events(&self) -> impl Iterator<Item = Event> {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; EVENTS_MAX];
        // SAFETY: the kernel writes at most EVENTS_MAX events, and says how many.
        let count = unsafe { libc::epoll_wait(self.descriptor(), events.as_mut_ptr(), EVENTS_MAX as i32, 0) };
        events.into_iter().take(usize::try_from(count).unwrap_or(0)).map(|event| Event {
            number: event.u64,
            is_last: event.events & (libc::EPOLLRDHUP | libc::EPOLLHUP | libc::EPOLLERR) as u32 != 0,
        })
    }
}
