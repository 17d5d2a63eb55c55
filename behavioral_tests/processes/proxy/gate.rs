//! Stands between a proxy and a node, so that a test decides what is lost when the node seems to fail.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, Weak};
use std::thread;

use redis_server::proxy_protocol::{GREETING, Kind};

use crate::common::TIMEOUT;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Fault {
    #[default]
    None,
    /// The node gets the requests, and its replies are lost.
    LosesReplies,
    /// The node gets the requests only after [`Gate::release`].
    HoldsRequests,
}

#[derive(Default)]
struct State {
    fault: Fault,
    /// Number of reads that the fault has affected.
    hits: usize,
    sockets_to_proxy: Vec<TcpStream>,
    /// Number of connections of clients that the node has not closed.
    stays: usize,
}

type Shared = (Mutex<State>, Condvar);

pub struct Gate {
    pub address: String,
    shared: Arc<Shared>,
}

impl Gate {
    pub fn to(node: String) -> Gate {
        let (listener, shared) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::default());
        let (address, weak) = (listener.local_addr().unwrap().to_string(), Arc::downgrade(&shared));
        thread::spawn(move || {
            while let (Ok((proxy, _)), Some(shared)) = (listener.accept(), Weak::upgrade(&weak)) {
                let node = node.clone();
                thread::spawn(move || relay(proxy, &node, shared));
            }
        });
        Gate { address, shared }
    }

    pub fn set(&self, fault: Fault) {
        let mut state = self.shared.0.lock().unwrap();
        (state.fault, state.hits) = (fault, 0);
        self.shared.1.notify_all();
    }

    pub fn await_hit(&self) {
        self.wait_while(|state| state.hits == 0);
    }

    /// Closes the proxy's side of all connections, as if the node had died. The node does not notice.
    pub fn cut(&self) {
        let sockets = std::mem::take(&mut self.shared.0.lock().unwrap().sockets_to_proxy);
        sockets.iter().for_each(|socket| _ = socket.shutdown(Shutdown::Both));
    }

    /// Ends the fault, and waits until the node has finished with the connections that were cut.
    pub fn release(&self) {
        self.set(Fault::None);
        self.wait_while(|state| state.stays > 0);
    }

    fn wait_while(&self, condition: impl FnMut(&mut State) -> bool) {
        let state = self.shared.0.lock().unwrap();
        assert!(
            !self.shared.1.wait_timeout_while(state, TIMEOUT, condition).unwrap().1.timed_out()
        );
    }
}

impl Drop for Gate {
    /// Wakes the thread that accepts, which then ends.
    fn drop(&mut self) {
        self.shared = Arc::default();
        _ = TcpStream::connect(&self.address);
    }
}

fn relay(mut proxy: TcpStream, node: &str, shared: Arc<Shared>) -> std::io::Result<()> {
    let mut head = [0; GREETING.len() + 1];
    proxy.read_exact(&mut head)?;
    let is_stay = head[GREETING.len()] == Kind::Link as u8;
    let mut node = TcpStream::connect(node)?;
    node.write_all(&head)?;
    let mut state = shared.0.lock().unwrap();
    // A node that has seemed to die stays away until the fault ends.
    if state.fault != Fault::None && !is_stay {
        return Ok(());
    }
    state.sockets_to_proxy.push(proxy.try_clone()?);
    state.stays += usize::from(is_stay);
    drop(state);
    let passes = |fault| {
        let mut state = shared.0.lock().unwrap();
        if !is_stay || state.fault != fault {
            return true;
        }
        state.hits += 1;
        shared.1.notify_all();
        let is_held = |state: &mut State| state.fault == Fault::HoldsRequests;
        drop(shared.1.wait_while(state, is_held));
        fault == Fault::HoldsRequests
    };
    let copy = |mut from: &TcpStream, mut to: &TcpStream, fault| {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if passes(fault) {
                _ = to.write_all(&buffer[..count]);
            }
        }
        drop(
            shared.1.wait_while(shared.0.lock().unwrap(), |it| is_stay && it.fault != Fault::None),
        );
        _ = to.shutdown(Shutdown::Write);
    };
    [&proxy, &node].into_iter().try_for_each(|socket| socket.set_nodelay(true))?;
    thread::scope(|scope| {
        scope.spawn(|| copy(&proxy, &node, Fault::HoldsRequests));
        copy(&node, &proxy, Fault::LosesReplies);
    });
    shared.0.lock().unwrap().stays -= usize::from(is_stay);
    shared.1.notify_all();
    Ok(())
}
