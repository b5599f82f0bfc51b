/**
 * Bugs that have occurred in other Raft implementations and in the systems built on them. Code and tests cite them as
 * `bug e1`.
 *
 * To show that Quorate does not have them, each must be cited by a test title, a scenario or a planted bug
 * (test/sim/plants.ts). docs/architecture.md explains the terms.
 *
 * Cited rules are in docs/protocol.md.
 */
export const knownBugs = {
  // Elections and persistence
  e1: 'an entry from an earlier term was committed because a majority held it, although a later leader could still replace it',
  e2: 'the term and vote were written separately, so a crash between the writes allowed a second vote in one term',
  e3: "a vote request was sent before the candidate's own vote was durable, or even though writing it had failed",
  e4: 'a candidate that stepped down within its term cleared its vote',
  e5: 'the up-to-date check was wrong: it used only the index, or rejected a log only if both index and term were behind',
  e6: 'a fast path for heartbeats changed the term in the middle of an append, which resulted in two leaders',
  e7: 'the term reached the disk after entries of that term',
  e8: 'two concurrent log writes completed out of order',
  e9: 'the completed write of a replaced entry was attributed to its replacement (the ABA problem)',
  e10: 'a single voter committed an entry before it was durable',
  e11: 'an incrementally maintained commit index lost its sort order and ran ahead of the majority',
  e12: 'a stale acknowledgement from before a truncation, restart or rejoin was counted',
  e13: 'a follower truncated its log even without a conflict, so a delayed append deleted committed entries',
  e14: 'a leader that could not read its own log sent the next entries as if they were the first',
  e15: 'a node lost durable entries and returned under the same ID: it crashed, or helped to elect a leader that lacked committed entries',
  e16: 'entries were acknowledged before they were synced',
  e17: 'after a membership change, voters did not exchange votes with replicas that had a different configuration',

  // Reads
  r1: 'a new leader served reads before it had committed anything in its term',
  r2: 'delayed replies to one round confirmed the reads of another round on a deposed leader',
  r3: 'a read was served before a majority had confirmed the leader',
  r4: 'a lease was measured from the reply, or by the wall clock, which allowed two leaders at once',
  r5: 'a lease remained valid during a leadership transfer',
  r6: 'a process paused between checking its lease and sending the response',
  r7: 'pending reads hung, or were confirmed by too few replies, when the membership changed',
  r8: 'a read whose request was dropped hung until its deadline',
  r9: 'a restarted single-node leader served reads at a commit index below what it had acknowledged',
  r10: 'reads and writes competed for the same rounds and slowed each other down',

  // Membership
  m1: 'two changes made by two leaders from the same configuration were both committed',
  m2: 'a single count was used for both majorities of a joint configuration',
  m3: 'the entry that leaves a joint configuration was proposed twice',
  m4: 'a new leader left a joint configuration that was not committed',
  m5: 'voters could not elect a leader because they had not learned that their latest configuration was committed',
  m6: 'a learner that had not learned of its promotion refused to vote',
  m7: 'a removed leader kept sending heartbeats while it dropped proposals',
  m8: 'an uncommitted configuration survived a snapshot, or could not be rolled back',
  m9: 'removed members reappeared because membership was stored in two places',
  m10: 'two concurrent changes interleaved, and both reported success',
  m11: 'a new member had caught up with the data, but not with the configuration',

  // Liveness
  l1: 'nodes in different terms ignored each other, and pre-votes never propagated the newer term',
  l2: 'a delayed pre-vote reply, or a campaign by the current leader, started another election',
  l3: 'the leader kept sending heartbeats while its disk was stalled, so no other node took over',
  l4: 'a follower whose disk had stalled received no entries until the leader was restarted',
  l5: 'a one-way network partition stopped a cluster for hours',
  l6: 'a hung call to a member blocked the main loop when that member was removed',
  l7: 'replication stopped after a full window of in-flight appends was lost',
  l8: 'a stale rejection rewound an up-to-date follower, or crashed the leader',
  l9: 'snapshots got stuck or were deleted before use, and a leadership transfer survived into a later term',
  l10: 'a leadership transfer admitted writes, chose a target that lacked entries, or never ended',
  l11: 'the apply loop threw an exception, and all clients hung',
  l12: 'the caller of a proposal was never notified when its entry was truncated',
  l13: 'a busy event loop sent no heartbeats, and mistook its own pause for unresponsive peers',
  l14: 'followers learned of a commit one heartbeat late',
  l15: 'lagging replicas never caught up under load',

  // Storage and operations
  d1: 'the applied index was not saved atomically with the applied data',
  d2: 'a leader with a full disk did not step down, and the group stayed unavailable even after space was freed',
  d3: 'the log grew without bound, because compaction counted entries instead of bytes or age',
  d4: 'a failed fsync was retried, although the pages had been marked clean and were lost',
  d5: 'corruption on one node was mistaken for missing data, which destroyed data that the majority held',
  d6: 'the storage engine degraded under the append-and-trim workload of a log',
  d7: 'a client retried a request that had already taken effect',
  d8: 'a restarted follower reported ready at its old commit index',
  d9: 'a leader whose applied state was far behind served no requests, but did not step down',
} as const;

/** The bugs that the design rules out, with the reason. Only these need no test. */
export const impossibleBugs: Readonly<Partial<Record<keyof typeof knownBugs, string>>> = {
  r4: 'There are no leases: each linearizable read costs the leader a round of heartbeats (rule D5).',
  d6: 'The log has its own LevelDB with increasing keys, so its files never overlap and compaction only moves them.',
};
