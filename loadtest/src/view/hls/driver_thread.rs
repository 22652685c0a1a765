//! Runs a driver and its clients on a thread of their own.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use mio::Waker;
use tokio::sync::mpsc;

use super::client::Clients;
use super::h1::{self, Command};
use super::h2;
use super::target::Servers;

/// Capacity of a thread's command channel.
const COMMANDS_MAX: usize = 256;

/// A driver's thread; it ends when this is dropped.
pub(super) struct DriverThread<C: Clients> {
    commands: Commands<C>,
    /// Interrupts the HTTP/1.1 driver's poll.
    waker: Option<Waker>,
    handle: JoinHandle<Option<C>>,
}

enum Commands<C: Clients> {
    H1(SyncSender<Command<C>>),
    H2(mpsc::Sender<Command<C>>),
}

impl<C: Clients + Send + 'static> DriverThread<C> {
    /// Starts an HTTP/1.1 driver whose clock starts at `began`.
    pub(super) fn h1(
        name: String,
        clients: C,
        servers: Servers,
        timeout: Duration,
        began: Instant,
    ) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(COMMANDS_MAX);
        let (driver, waker) = h1::Driver::new(clients, servers, timeout, began)?;
        let log = |error: &io::Error| tracing::error!(%error, "a client thread failed");
        let handle =
            Builder::new().name(name).spawn(move || driver.run(&receiver).inspect_err(log).ok())?;
        Ok(Self { commands: Commands::H1(sender), waker: Some(waker), handle })
    }

    /// Starts an HTTP/2 driver whose clock starts at `began`.
    pub(super) fn h2(
        name: String,
        clients: C,
        servers: Servers,
        timeout: Duration,
        began: Instant,
    ) -> io::Result<Self> {
        let (sender, receiver) = mpsc::channel(COMMANDS_MAX);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let run =
            move || Some(runtime.block_on(h2::run(clients, servers, timeout, began, receiver)));
        let handle = Builder::new().name(name).spawn(run)?;
        Ok(Self { commands: Commands::H2(sender), waker: None, handle })
    }

    /// Runs `command` on the clients. If the channel is full, HTTP/1.1 waits and HTTP/2 drops it.
    pub(super) fn send(&self, command: Command<C>) {
        match &self.commands {
            // A failed thread has logged its error.
            Commands::H1(sender) => drop(sender.send(command)),
            Commands::H2(sender) => {
                if let Err(error) = sender.try_send(command) {
                    tracing::error!(%error, "a client thread's command queue is full");
                }
            }
        }
        let _ = self.waker.as_ref().map(Waker::wake);
    }

    /// Ends the thread. Returns its clients, unless it failed.
    pub(super) fn end(self) -> Option<C> {
        drop(self.commands);
        let _ = self.waker.as_ref().map(Waker::wake);
        self.handle.join().inspect_err(|_| tracing::error!("a client thread panicked")).ok()?
    }
}
