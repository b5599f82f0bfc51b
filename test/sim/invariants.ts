/**
 * The invariants of Quorate. Code cites them as `invariant Z2`. Rules such as `rule A5` are in docs/protocol.md, and
 * bugs such as `bug m8` in test/raft/known-bugs.ts. No name appears in more than one of these lists.
 *
 * The simulator checks most invariants after every step and on every message, and inspects the simulated disks
 * directly. Tests check the others, and cite them.
 *
 * A *voter* is a pair of a node ID and the incarnation of its data directory. The *durable tail* is the last log
 * position recorded in a voter's hard state. docs/architecture.md defines the other terms.
 */
export const invariants = {
  // Log order
  O1: 'On each replica, applied <= commit <= last. Within one run of a process, the term and the commit index never decrease.',
  O2: 'Each term has at most one leader.',
  O3: 'A replica applies entries in order, without gaps, and applies each entry once per run.',
  O4: 'Two replicas that apply the same index apply the same entry, compared by hash.',
  O5: 'When any replica first considers an entry committed, a majority of the voters has it on disk. This still holds when the entry is first applied.',
  O6: 'The log of a new leader contains every entry that was committed in an earlier term.',
  O7: 'A leader commits by counting replicas only for entries of its own term. Entries of earlier terms are committed along with them.',
  O8: 'If two logs have an entry with the same index and term, they are identical up to that entry. The hash chain makes this checkable.',
  O9: 'Entry timestamps never decrease along the log, regardless of clock behavior.',

  // Durability
  Z1: "A message of term T is sent only after the sender's hard state durably holds term T, and the sender's vote in that term.",
  Z2: 'An entry that a replica acknowledges is on its disk, and the durable tail in its hard state covers that entry.',
  Z3: 'The durable tail never moves back, unless a later leader has replaced its entries. This matters most in recovery.',
  Z4: 'A recovering replica compares candidates with its durable tail, does not campaign, and acknowledges only the entries that it holds.',
  Z5: 'After a crash, a node reads the last hard state whose write had completed, or one whose write was issued later. Its term never decreases.',
  Z6: 'An unreadable hard state turns the data directory into a new incarnation, which is not a voter.',
  Z7: 'A failed write to the log or the hard state stops the process. No write is retried on that handle.',
  Z8: "The commit index in the hard state is at most the last durable index at which this log matches the leader's. The entry at that index is therefore on this disk, and is the committed one.",
  Z9: 'Below `--free-space-min`, a node accepts no data from clients, and appends none as leader. Below the second threshold, the reserve, it appends no blocks at all. A request that is rejected for lack of space never stores any of its data.',
  Z10: 'A full disk stops a node at most once each time that the disk fills up. On the next start, the node deletes its ballast to make room, or waits until there is space.',

  // Identity
  W1: 'A cluster is bootstrapped only when all members of `--cluster` report that they are empty. The member with the lowest ID bootstraps it.',
  W2: 'A member takes part in an election only after it has synced the bootstrap record, which lists its incarnation.',
  W3: 'An empty node waits if it encounters a node that belongs to a cluster. A member sends the bootstrap record only to an incarnation that its configuration lists. A node that has lost its disk or its hard state never returns as the same voter.',
  W4: 'Nodes of different clusters or protocol versions do not communicate. Each replica counts the writes of its hard state. If this counter has decreased, the replica has an old copy of its disk, and every node that has seen the higher counter rejects it.',
  W5: 'A recovered cluster has a new cluster ID, and its voter has a new incarnation, so no voter of the old cluster is counted. An interrupted recovery leaves either the directory of the old cluster, or a directory that only another recovery can complete.',

  // Membership
  M1: 'A replica uses the latest configuration in its log. If the log lacks that entry, it uses the latest one that the hard state or the base records as committed. A configuration takes effect when it is appended, and is reverted if its entry is truncated.',
  M2: 'A learner becomes a voter only after it has caught up: it holds the log up to the previous configuration, and everything that was committed one election timeout ago.',
  M3: 'In a joint configuration, commits, elections, read rounds and check-quorum each need a majority of both voter sets. O5 counts majorities in the same way.',
  M4: 'Only one membership change is in progress at a time. A leader starts one only after it has committed an entry of its own term, and only if the operator has seen the current configuration.',
  M5: 'A replacement disk takes over from the lost one without a command, once a majority of the voters is available without it.',
  M6: 'Members reach each other at the latest address that each has announced, whichever of them have moved. A change of addresses alone does not change the voters. A second process with the ID of a member does not displace that member.',

  // Format levels
  U1: 'Only a log entry raises the format level. A leader appends that entry only when every member of its configuration is connected and has announced that it reads the new level. The level takes effect once the entry is committed, and never decreases.',
  U2: 'A leader appends an entry of a newer kind only after the raise to its level is committed. The only exception is the raise itself.',
  U3: 'Before a node writes anything of a newer level to its disk, its hard state records that level. A binary that cannot read the level does not open the log, and changes nothing.',
  U4: "No disk holds an entry that its node's binary cannot read, and no node is sent a message that its binary cannot read.",
  U5: 'A node that cannot read the format level of a cluster is rejected with an error message that names the required version.',
  U6: 'Below format level 16, a leader appends only empty entries, configurations and the raise of the level, and no node writes a pack (rule B5).',

  // Leadership transfer
  T1: "A leader tells a replica to campaign only when that replica has the leader's whole log on disk.",
  T2: 'A replica campaigns for a leadership transfer only if the leader of the previous term named this replica and the end of its log.',
  T3: 'A leader appends nothing during a leadership transfer. If the transfer fails, the leader accepts proposals again after the minimum election timeout.',
  T4: 'A leader that is being stopped first transfers leadership, within a second, and serves requests in the meantime.',
  T5: 'A leader with a slow or full disk transfers leadership only to a voter whose disk is clearly better, and at most once a minute across the cluster. If all nodes share one disk, no transfer happens for this reason.',

  // Reads and writes
  R1: 'A leader confirms reads with numbered heartbeat rounds. The response to a heartbeat echoes the round of that heartbeat, and no other.',
  R2: "A read proceeds only after a majority has echoed a round that the leader sent after the read arrived. Echoes count only in the leader's own term and session (rule B3), and only after the first commit of that term.",
  R3: 'A block enters the log only in the term for which it was forwarded. The node that built it proposes it again only after it has applied an entry of a later term without having seen the block. Each block is therefore in the log at most once, alone or merged with others.',
  R4: 'A lookup returns the whole trace, or a page with a cursor for the next page. Pages follow log order. Together, they are the trace as of the last page.',
  R5: 'A node is ready only after it has applied everything that was committed before it first saw its leader, or before it became leader itself.',
  R6: 'A lookup records the log base once, when it starts. It reads everything above the base, and nothing at or below it. If blocks of the trace have expired just before a page, that page reports it, and no other page does. If a base installed from another node removes blocks that a lookup still needs, the lookup restarts.',
  R7: 'The history of concurrent clients across all nodes is linearizable, with each trace as a grow-only set of spans. `test/support/history.ts` checks this exactly.',
  R8: 'An export is fully validated before any part of it is proposed. A malformed export changes nothing.',
  R9: 'A trace is returned from the bytes that were sent. Duplicate spans appear once. Equal sets of spans yield equal bytes.',
  R10: 'A request that does not fit into the memory budget is rejected before its body is read. Every byte that a node retains was reserved first.',
  R11: 'A span that exceeds a limit is rejected entirely, and the response names the limit. The other spans of the request are stored. Nothing is truncated.',
  R12: 'An acknowledged span is in a committed block, and therefore on a majority of the disks.',
  R13: 'Log records have the same guarantees as spans, in both modes. A lookup of records returns each of them once, and a lookup of spans returns none. Records never count as spans.',
  R14: 'A span or log record is visible only in the tenant to which it was sent, even if another tenant uses the same trace ID. Its recorded writer is a client that sent it.',

  // Search
  Q1: 'A search finds exactly the traces that a scan of all spans would find. A summary never rules out a span that is in its block. Only blocks that are not summarized yet can hide spans, and only spans that start more than a minute after they were stored.',
  Q2: 'The summary of a block depends only on its spans and its block time. All nodes therefore have the same summary, whether the block builder or the index computed it.',
  Q3: 'Together, the pages of a search are the complete, ordered result as of the first page, with each trace once, whichever nodes serve them. If spans of a trace expire between two pages, the rest of that trace can appear again.',
  Q4: 'A linearizable search finds every span that was acknowledged, or returned by any linearizable read or search, before the search started. In AP mode, N3 and N5 also hold for the first page of a search.',
  Q5: 'Every page but the last reports that more pages follow, and how far the search has progressed. The next page makes further progress.',

  // Statistics
  Q6: 'On every node, the count for each minute and service includes all spans that were acknowledged and have not expired. Exports without a response may be counted too. This holds for rollups and for scans.',
  Q8: 'A count that is reported as exact includes a resent span once, however its copies were batched. Otherwise, the reported bounds contain the number of distinct spans. Once the faults have ended, counts on an undamaged node are exact, from scans and from rollups, unless another cell may have a copy (rule S7).',
  Q9: 'The columns and the packs that a node holds in memory never exceed the capacity of its column cache.',
  Q10: 'The service map counts each stored span once, and attributes it to its parent in another service whenever both are stored, in whichever order they arrived (rule S13).',
  Q11: 'After the last purge, the service map of each node counts as many spans as its rollups, so no edge table has a deleted trace.',

  // Change events
  Q7: 'Each change is published once: while its `notice` entry is in the log and less than three hours old, no other entry reports it. Every node has one event, in log order, for each remaining `notice` entry that is newer than the last deletion in its tenant.',

  // AP mode
  N1: 'A node acknowledges locally only while its applied mode is AP, and its hard state records the same epoch.',
  N2: 'A locally acknowledged span is on the disk of that node, in its local log or in a committed block.',
  N3: 'Once a node has acknowledged a span locally, it returns the span in every lookup: in both modes, after a restart, and while isolated.',
  N4: 'No read is reported as linearizable in an epoch in which any node had acknowledged locally before the read started.',
  N5: 'A linearizable response may lack an unreplicated span only if it names the node that acknowledged the span.',
  N6: 'The local blocks of a node enter the Raft log in the order of its local log, and each of them once.',
  N7: 'Once the faults have ended for all nodes, every node has every span that a member acknowledged locally, and every local log is fully replicated. Only damage to the local log excuses a loss.',
  N8: 'The mode that a node reports is the one in its hard state, so it remains true after a crash.',

  // Retention and the log base
  K1: "A leader computes a lower and an upper bound for the median of all voters' clocks. The median lies between them, regardless of the clocks for which the leader has no reading.",
  K2: "The leader measures age with a time that is never later than its own clock or the lower bound, and that advances by at most ten seconds per second. Nothing expires by age while the leader's clock is more than a minute outside the bounds, or while it has not heard from a majority within the last minute.",
  K3: 'The log starts right after the entry that a committed trim names, and the trim itself comes after that entry. The base never moves backward. Once a base is durable, nothing is written at or below it, not even by a repair. Unpacking only moves entries.',
  K4: 'The space of trimmed entries is reclaimed: eventually, no disk holds an entry at or below its base.',
  K5: 'Retention by age never trims an entry before it has reached that age in real time, as long as a majority of the voters have correct clocks.',
  K6: 'A base holds the configuration that was in force at its position, and never a later one (bug m8).',
  K7: 'A trim identifies the entry up to which the cluster trims its logs. A node that has a different entry at that index stops, and keeps its data.',
  K8: 'A node that is behind the base continues from the base. Its lookups return everything except what was trimmed. No node waits for an entry that has expired on the other nodes.',

  // Index and log on disk
  X1: 'The log ends before the first entry whose checksum, hash, chain link or index is wrong; the only exceptions are holes (X5). A corrupt entry is never treated as one that never existed.',
  X2: 'The index is used only if the hash recorded at its last flush matches the log entry at that position. Otherwise the index is rebuilt.',
  X3: 'A lookup searches all windows of the index, or fails. A missing or corrupt record never results in "no such trace".',
  X4: 'A corrupt or missing entry inside the log is repaired if it is committed. Only the entry whose hash the next entry names can replace it. The node loses neither its vote nor its leadership during the repair. A read that needs the entry waits for it, and reports that if its deadline passes. If a term may start at the entry, the node takes part in Raft only after the repair.',
  X5: 'When the tail of the log is verified, a corrupt entry is kept as a hole only under three conditions. The log is intact from its end down to the durable tail, which is above the hole. The hole is at or below the commit index of the hard state. The nearest intact entries above and below it have the same term. Every entry outside the holes is then authentic.',
  X6: "The simulated disk can reproduce every effect of damage to LevelDB's files (test/platform/damage/possible-faults.ts).",
  X7: 'The scrub reads every committed entry above the base from the disk, and looks up each block through every trace in it. The node repairs the damage that the scrub finds, so eventually every disk holds all of these entries.',
  X8: '`quorate verify` changes nothing in the data directory, and reports no damage in the files of a healthy node.',
  X9: 'Each kind of damage to the files of a node has the outcome that test/system/corruption/rows.ts lists, and no other.',
  X10: 'A window of the index is dropped only when all its entries are trimmed. Its keys are deleted only after a synced flush record no longer references the window, and when no lookup is reading it. Above the base, the index finds the same blocks as a scan of the log.',
  X11: 'If the index ends below the base of its log, or starts after the base, it is rebuilt from the base. It serves no lookup until the rebuild is complete.',
  X12: 'A leader proposes to trim only entries that are applied, are above the base, and exceed the retention age or size. The new base holds the configuration that was in force at the last of these entries.',

  // Packs
  X13: 'Packing, unpacking, dropping or erasing a pack never loses or alters a durable entry above the base (rules P1, P2 and P3).',
  X14: 'A pack replaces only entries that are applied, and covered by the commit index in the hard state unless a state transfer is copying them (rule P2).',
  X15: 'A pack fails verification only if the disk has altered it.',
  X16: 'Once the faults have ended, every stored pack is listed and intact, and a node that packs has no entries left that are old enough (rules P3 and P4).',
  X20: 'During a state transfer, a node takes no part in Raft. Its hard state names a committed entry, a term no older than that entry, and the configuration in force there (rules P10 and P11).',
  X21: 'A donor sends no span of a trace whose deletion it has applied, or the copied index refers to (rule P13).',

  // Archive
  V1: 'Starting with the first `archive` entry, each committed span is in the log, in exactly one archive file, or in both.',
  V3: 'Eventually, no archive file contains a deleted trace, whether or not the log references the file.',
  V2: 'A held trace is never lost: before an archive file expires, its held traces are copied into separate files, which remain until the hold is released. No file is deleted before the log records its expiry.',
  V4: 'When the log records that an archive file is purged of a deletion, the file has no span of the deleted traces. This holds for as long as the log references the file, even if uploads complete late.',
  V5: 'If a request to place or release a hold succeeds, the committed log reflected it at some point during the request.',
  V6: 'A trim removes a span of a held trace only if an archive file that the log references has that span.',

  // Deletion
  Y1: 'Once the deletion of a trace is acknowledged, no linearizable read returns or counts the trace, nor does any read on a node that was connected. This holds even if clients resend the trace.',
  Y2: 'Once a node reports that it has purged a deletion, none of its files has a span of the deleted traces. This includes the unpacked contents of packs that are unlisted, or deleted but not compacted, and their run indexes.',
  Y3: 'A trim references the latest `erase` entry that it removes, or a later one, so a node that starts from the base finds all deletions.',
  Y4: "A deletion applies to one tenant. Another tenant's trace with the same ID stays readable, and its new spans are accepted.",
  Y5: 'Once a node reports that it has purged a deletion, no pack in its segment cache has a span of the deleted traces.',
  Y6: 'A deletion by query selects only the matching traces of its tenant. It reports a gap if it misses a committed one.',

  // Safety policy
  Y7: 'A committed policy weakens a setting only if that version of the setting was confirmed, and keeps the history of all earlier policies.',
  Y8: 'A node knows the newest policy up to its applied index, even after restarts, trims and snapshots.',
  Y9: 'In CP mode, a node that starts with flags that weaken the committed policy proposes no block.',

  // Liveness
  L1: 'When the faults end for a majority, its nodes become ready and converge, accept writes, and serve every read within a bounded time, regardless of the other nodes. When the faults end for all nodes, all nodes do so.',
  L2: 'A running node responds to a write, a read or a leadership transfer request within its deadline, regardless of other faults.',
  L3: 'There is no livelock: steps lead to a commit or let time pass, and every operation finishes.',
  L4: 'A leader steps down when its oldest uncommitted entry has waited for two election timeouts without coming closer to a majority, even if its heartbeats succeed. It also steps down when its own disk has completed no write for that long and it can accept no more entries. It then lets the other voters campaign first. Each time that this does not help, it waits longer before it steps down again.',
  L5: 'A node stops on its own only after a failed write, when a majority rejects it, or when the cluster was recovered without it.',
  L6: 'A client receives either a result or one of the errors in docs/http.md, and never any other error.',
  L7: 'A link that is 70% loaded recovers from a burst or an outage without an election, in the time that its spare bandwidth needs for the backlog.',
  L8: 'A link carries at most 1.3 times the spans that must cross it, apart from heartbeats and reports.',
} as const;

export type InvariantName = keyof typeof invariants;

/** A failed check: the name of the violated invariant, followed by what was observed. */
export type ViolationMessage = `${InvariantName}: ${string}`;
