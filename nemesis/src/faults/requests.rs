//! Implements failing requests. A proxy on the affected host answers the chosen requests with an error.
use super::connection::Connection;
use super::{Fault, HostSupport, InjectionSupport, Platform, Strike, impair};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_core::fault::Grudge;
use splitbrain_core::impairment::FailingRequests;
use splitbrain_core::model::AddedFault;

/// The proxy gets the requests by the rules of connection faults, so it needs the same hosts.
pub(super) struct Requests(pub(super) FailingRequests);

impl Fault for Requests {
    fn possible_targets(&self, shapes: &[Grudge]) -> Vec<FaultScope> {
        Connection::default().possible_targets(shapes)
    }

    fn create_effect(&self, strike: Strike) -> Option<OpenEffect> {
        let what = format!("failing requests of {}: {}", strike.names(), self.0);
        Some(impair(what, &strike, AddedFault::Requests(self.0.clone()).into()))
    }

    fn host_support(&self) -> HostSupport {
        Connection::default().host_support()
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        Connection::default().injection_support(platform)
    }
}
