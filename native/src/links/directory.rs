//! Which links lead to whom: `runtime.open_links.Roster`.

use std::collections::{BTreeMap, HashMap};

use crate::links::link::Peer;
use crate::links::meter::{Meter, Rate};
use crate::links::routes::Routes;
use crate::wire::Digest;

/// The open links, found by the peer.
#[derive(Default)]
pub struct Directory {
    pub replicas: BTreeMap<u64, u64>,
    clients: HashMap<Digest, Vec<u64>>,
    pub routes: HashMap<Peer, Routes>,
    /// By peer what it has sent. It stays when the links are closed, so dialling again brings a peer no more. There are at
    /// most as many as members and rows of the access table.
    meters: HashMap<Peer, Meter>,
}

impl Directory {
    /// A link opened. If a replica connects again, its new link takes the place of the old one.
    pub fn add(&mut self, peer: Peer, link: u64, rate: Rate) {
        self.meters.entry(peer).or_insert_with(|| Meter::new(rate));
        match peer {
            Peer::Replica(id) => drop(self.replicas.insert(id, link)),
            Peer::Client(key) => {
                self.clients.entry(key).or_default().push(link);
                self.routes.entry(peer).or_default();
            }
        }
    }

    pub fn remove(&mut self, peer: Peer, link: u64) {
        match peer {
            Peer::Replica(id) => {
                if self.replicas.get(&id) == Some(&link) {
                    self.replicas.remove(&id);
                }
            }
            Peer::Client(key) => {
                let Some(links) = self.clients.get_mut(&key) else { return };
                links.retain(|other| *other != link);
                if links.is_empty() {
                    self.clients.remove(&key);
                    self.routes.remove(&peer);
                }
            }
        }
    }

    pub fn client(&self, key: &Digest) -> &[u64] {
        self.clients.get(key).map_or(&[], Vec::as_slice)
    }

    /// So much came in from a peer. Returns for how many seconds to stop reading the link.
    pub fn charge(&mut self, peer: &Peer, bytes: u64, frames: u64, now: f64) -> Option<f64> {
        let seconds = self.meters.get_mut(peer)?.charge(bytes, frames, now);
        (seconds > 0.0).then_some(seconds)
    }
}
