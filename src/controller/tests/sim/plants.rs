//! Planted faults, which show that the simulation notices what it promises to notice.

use super::checks::Totals;
use super::node::Node;
use super::scenes::Scene;
use super::world::{Faults, World};
use crate::controller::clock::Clock;
use crate::controller::starts::Starts;
use crate::controller::watch::Watch;

/// A fault in the way that a node uses the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plant {
    RespondsBeforeCommit,
    AnnouncesOldEpoch,
    SkipsConfirmation,
    IgnoresBaseVersion,
    ElectsUnclean,
    HidesDeafness,
    HidesSlowResponses,
    IgnoresCloses,
    ForgetsAsFollower,
    IgnoresReplies,
    ForgetsLeadersMasters,
    NeverRelays,
    RelaysNoClose,
    NeverForwards,
    LengthensRelayedLogs,
    ComparesOnePoll,
    ComparesOldSamples,
    NeverReminds,
    RemindsWhileCutOff,
    RemindsLate,
    TrustsNames,
    ForgetsOverdueBrokers,
    ForgetsStarts,
    IgnoresGrowth,
    ClosesSilentGroups,
    TrustsLateCloses,
    TrustsLateResets,
    ForgetsLag,
    InventsLag,
    DatesGrowthBeforeGap,
    ForgetsLostTails,
}

impl Node {
    /// Plants the faults that falsify the records of the rules.
    pub(super) fn falsify_records(&mut self, plant: Plant) {
        self.edit_records(|watch, clock| match plant {
            Plant::ForgetsOverdueBrokers => {
                for sender in watch.senders.iter_mut().filter(|it| !it.is_punctual(clock)) {
                    sender.connections.clear();
                    sender.deadline = sender.deadline.min(sender.heard);
                }
            }
            Plant::ForgetsStarts => watch.starts = Starts::NONE,
            Plant::IgnoresGrowth => {
                for sender in &mut watch.senders {
                    (sender.grew_after, sender.presumed_growth_at) = (None, None);
                }
            }
            Plant::DatesGrowthBeforeGap => {
                for sender in &mut watch.senders {
                    sender.presumed_growth_at = sender.grew_after;
                }
            }
            Plant::ForgetsLostTails => watch
                .senders
                .iter_mut()
                .for_each(|it| it.lost_position = None),
            Plant::ClosesSilentGroups if !watch.senders.iter().any(|it| it.is_alive(clock)) => {
                watch
                    .senders
                    .iter_mut()
                    .for_each(|it| it.connections.clear());
            }
            Plant::ForgetsLag => watch.history = None,
            Plant::InventsLag => watch.senders.iter_mut().for_each(|it| it.max_offset = 0),
            _ => {}
        });
    }

    /// Makes the next heartbeat of any broker seem to follow the last one at once.
    pub(super) fn hide_silences(&mut self) {
        self.edit_records(|watch, clock| {
            for sender in &mut watch.senders {
                sender.contact.heard_directly_at = Some(clock.now);
            }
        });
    }

    fn edit_records(&mut self, mut edit: impl FnMut(&mut Watch, &Clock)) {
        for (name, _) in self.groups.iter() {
            if let Some(watch) = self.rules.liveness.watch_mut(name) {
                edit(watch, &self.rules.clock);
            }
        }
    }
}

/// Each plant with the faults and the seed of a run that finds it, and with words of the violation.
#[rustfmt::skip]
const FINDS: &[(Plant, Faults, u64, &str)] = &[
    (Plant::RespondsBeforeCommit, Faults::Controllers, 0, "is not in the log"),
    (Plant::AnnouncesOldEpoch, Faults::Controllers, 0, "two masters"),
    (Plant::SkipsConfirmation, Faults::Controllers, 38, "has fallen"),
    (Plant::IgnoresBaseVersion, Faults::Controllers, 207, "lacks the master"),
    (Plant::ElectsUnclean, Faults::Controllers, 5, "outside the sync-state set"),
    (Plant::HidesDeafness, Faults::Controllers, 197, "living master"),
    (Plant::HidesSlowResponses, Faults::Controllers, 43, "living master"),
    (Plant::IgnoresCloses, Faults::Controllers, 0, "dead master"),
    (Plant::ForgetsAsFollower, Faults::Controllers, 45, "dead master"),
    (Plant::IgnoresReplies, Faults::Links, 1, "living master"),
    (Plant::ForgetsLeadersMasters, Faults::Links, 668, "living master"),
    (Plant::NeverRelays, Faults::Links, 47, "cannot change its set"),
    (Plant::RelaysNoClose, Faults::Links, 228, "dead master"),
    (Plant::NeverForwards, Faults::Links, 40, "cannot change its set"),
    (Plant::LengthensRelayedLogs, Faults::Links, 5, "prefers a relayed slave"),
    (Plant::ComparesOnePoll, Faults::OnlyBrokers, 1, "leader changes"),
    (Plant::ComparesOldSamples, Faults::OnlyBrokers, 1, "leader changes"),
    (Plant::NeverReminds, Faults::Links, 6, "still the master"),
    (Plant::RemindsWhileCutOff, Faults::Operator, 2, "demotes the present master"),
    (Plant::RemindsLate, Faults::Operator, 5, "another group"),
    (Plant::TrustsNames, Faults::Operator, 0, "another group"),
    (Plant::IgnoresReplies, Faults::Scene(Scene::MasterBehindFirewall), 0, "loses messages"),
    (Plant::IgnoresReplies, Faults::Scene(Scene::LongestLogBehindFirewall), 0, "loses messages"),
    (Plant::ForgetsOverdueBrokers, Faults::Scene(Scene::LongestLogPauses), 0, "loses messages"),
    (Plant::ForgetsStarts, Faults::Scene(Scene::ColdStart), 369, "loses messages"),
    (Plant::ForgetsStarts, Faults::Restarts, 6, "loses messages"),
    (Plant::IgnoresGrowth, Faults::Scene(Scene::MasterLosesControllers), 0, "signs of life"),
    (Plant::ClosesSilentGroups, Faults::Scene(Scene::GroupLosesControllers), 0, "loses"),
    (Plant::TrustsLateCloses, Faults::Scene(Scene::LateClose), 0, "signs of life"),
    (Plant::TrustsLateResets, Faults::Scene(Scene::LateReset), 2, "signs of life"),
    (Plant::ForgetsLag, Faults::Scene(Scene::DesignatedSlaveLags), 0, "designates a slave that lags"),
    (Plant::ForgetsLag, Faults::Scene(Scene::MasterDiesAheadOfSlave), 0, "has long lagged"),
    (Plant::ForgetsLag, Faults::Scene(Scene::DesignatedSlaveLagsBehindFirewall), 0, "designates a slave that lags"),
    (Plant::ForgetsLag, Faults::Scene(Scene::MasterDiesBehindFirewall), 0, "has long lagged"),
    (Plant::InventsLag, Faults::OnlyBrokers, 0, "counts as lagging"),
    (Plant::DatesGrowthBeforeGap, Faults::Scene(Scene::SlaveReturnsAtMastersTimeout), 0, "signs of life"),
    (Plant::ForgetsLostTails, Faults::Scene(Scene::MasterLosesTail), 0, "has shrunk"),
    (Plant::ForgetsLostTails, Faults::Scene(Scene::MasterLosesUnreportedTail), 0, "has shrunk"),
    (Plant::ForgetsLostTails, Faults::OnlyBrokers, 4, "has shrunk"),
];

/// The search for a new seed ends here.
const SEARCHED_SEEDS: u64 = 3000;

fn finds(plant: Plant, faults: Faults, seed: u64, violation: &str) -> bool {
    let result = World::new(seed, faults, Some(plant)).run(&mut Totals::default());
    result.is_err_and(|found| found.iter().any(|text| text.contains(violation)))
}

fn assert_passes(faults: Faults, seed: u64) {
    let result = World::new(seed, faults, None).run(&mut Totals::default());
    assert_eq!(result, Ok(()), "seed {seed} of {faults:?}, without a plant");
}

#[test]
#[ignore = "heavy: two runs of the simulation for each planted fault"]
fn stored_seeds_fail_with_their_planted_faults_and_pass_without() {
    let mut missed = Vec::new();
    for &(plant, faults, seed, violation) in FINDS {
        assert_passes(faults, seed);
        if !finds(plant, faults, seed, violation) {
            missed.push(plant);
        }
    }
    assert!(
        missed.is_empty(),
        "The stored seeds no longer find {missed:?}. Any change of the simulation can cause that. \
         This command prints new seeds for FINDS in {}:\n\
         cargo test --release --lib -- --ignored --nocapture simulation_of_the_controller_finds",
        file!()
    );
}

#[test]
#[ignore = "manual: searches a new seed for each planted fault that its stored seed misses"]
fn simulation_of_the_controller_finds_planted_faults() {
    let mut missed = Vec::new();
    for &(plant, faults, stored, violation) in FINDS {
        let mut seeds = [stored].into_iter().chain(0..SEARCHED_SEEDS);
        let passes_without = |seed| {
            World::new(seed, faults, None)
                .run(&mut Totals::default())
                .is_ok()
        };
        match seeds.find(|seed| finds(plant, faults, *seed, violation) && passes_without(*seed)) {
            Some(seed) if seed == stored => {}
            Some(seed) => {
                let faults = format!("{faults:?}").replace('(', "(Scene::");
                println!("(Plant::{plant:?}, Faults::{faults}, {seed}, {violation:?}),")
            }
            None => missed.push(plant),
        }
    }
    assert!(missed.is_empty(), "no seed finds {missed:?}");
}
