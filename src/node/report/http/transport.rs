//! Gives hyper the sockets and timers of [`tasks`].

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::node::host::tasks::{self, Direction, Pollable};

type Polled<T = ()> = Poll<io::Result<T>>;

pub(crate) struct Stream(pub(crate) Pollable<TcpStream>);

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Polled {
        let read = self.0.poll_io(cx, Direction::Read, |mut it| it.read(to.initialize_unfilled()));
        read.map_ok(|len| to.advance(len))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Polled<usize> {
        self.0.poll_io(cx, Direction::Write, |mut it| it.write(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Polled {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Polled {
        Poll::Ready(self.0.get().shutdown(Shutdown::Write))
    }
}

pub(crate) struct Timer;

impl hyper::rt::Sleep for tasks::Sleep {}

impl hyper::rt::Timer for Timer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        Box::pin(tasks::sleep(duration))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        Box::pin(tasks::sleep_until(deadline))
    }
}
