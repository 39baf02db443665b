//! Lets the code that watches a run choose its faults while it runs.
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Event, Generator, Nanos, NextCommand, RunView};
use splitbrain_nemesis::Nemesis;
use std::sync::{Arc, Mutex};

/// What the nemesis must do next.
pub enum Order {
    /// Injects a kill, a termination, a pause or a partition of one host of the run.
    Inject(Box<ScheduledFault>),
    /// Heals all faults.
    Heal,
}

/// Orders that the nemesis has not executed yet.
#[derive(Clone, Default)]
pub struct Orders(Arc<Mutex<Vec<Order>>>);

impl Orders {
    pub fn give(&self, order: Order) {
        self.0.lock().expect("no thread panics with the lock").push(order);
    }

    fn take(&self) -> Vec<Order> {
        std::mem::take(&mut self.0.lock().expect("no thread panics with the lock"))
    }
}

/// A nemesis that follows orders. The setup phase of its run lasts until the first order.
pub struct Steered<'a> {
    nemesis: &'a mut Nemesis,
    orders: &'a Orders,
    has_begun: bool,
}

impl<'a> Steered<'a> {
    pub fn new(nemesis: &'a mut Nemesis, orders: &'a Orders) -> Steered<'a> {
        let has_begun = false;
        Steered {
            nemesis,
            orders,
            has_begun,
        }
    }
}

impl Generator for Steered<'_> {
    fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        self.nemesis.next(now, view)
    }

    fn notify(&mut self, event: &Event) {
        self.nemesis.notify(event);
        for order in self.orders.take() {
            self.has_begun = true;
            match order {
                Order::Inject(fault) => self.nemesis.inject(&fault).expect("each host supports these faults"),
                Order::Heal => self.nemesis.end_faults(event.time),
            }
        }
    }

    fn is_served_without_leader(&self, _since: Nanos) -> bool {
        self.has_begun
    }
}
