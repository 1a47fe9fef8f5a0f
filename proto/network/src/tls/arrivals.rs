//! How many strangers may be on their way in: each holds a little memory, and one who says nothing holds it for as long as he may.
//! Whoever is at one address cannot take all places.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

const PLACES: usize = 256;
const PLACES_OF_ONE: usize = 192;

#[derive(Clone, Default)]
pub struct Arrivals(Arc<Mutex<HashMap<IpAddr, usize>>>);

/// A place, until it is dropped.
pub struct Arrival(Arrivals, IpAddr);

impl Arrivals {
    /// `None`: there is no place. This machine may take all.
    pub fn enter(&self, address: IpAddr) -> Option<Arrival> {
        let address = address.to_canonical();
        let mut places = self.0.lock();
        let taken = places.values().sum::<usize>();
        let own = places.get(&address).copied().unwrap_or(0);
        if taken >= PLACES || (own >= PLACES_OF_ONE && !address.is_loopback()) {
            return None;
        }
        places.insert(address, own + 1);
        Some(Arrival(self.clone(), address))
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        let mut places = self.0.0.lock();
        if let Some(own) = places.get_mut(&self.1) {
            *own -= 1;
            if *own == 0 {
                places.remove(&self.1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_leaves_places_for_others() {
        let (arrivals, address) = (Arrivals::default(), |text: &str| text.parse::<IpAddr>().unwrap());
        let enter = |from: &str| (0..1000).map_while(|_| arrivals.enter(address(from))).collect::<Vec<_>>();
        let flood = enter("10.0.0.1");
        assert_eq!(flood.len(), PLACES_OF_ONE);
        let others = enter("10.0.0.2");
        assert_eq!((others.len(), enter("10.0.0.3").len()), (PLACES - PLACES_OF_ONE, 0));
        drop((flood, others));
        assert_eq!(enter("127.0.0.1").len(), PLACES);
    }
}
