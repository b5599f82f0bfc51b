/**
 * The invariants of Quorate. Code cites them as `invariant P2`. Rules such as `rule A5` are in docs/protocol.md, and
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
  O1: 'On each replica, applied <= commit <= last. Within a run, the term and the commit index never go back.',
  O2: 'A term has at most one leader.',
  O3: 'A replica applies the entries in order, without a gap, and each entry once in a run.',
  O4: 'Two replicas that apply an index apply the same entry there (by hash).',
  O5: 'When any replica first calls an entry committed, a majority of the voters holds the entry on disk. That still holds when the entry is first applied.',
  O6: 'The log of a new leader holds every entry that was committed in an earlier term.',
  O7: 'A leader counts copies only for entries of its own term. Entries of earlier terms are committed together with them.',
  O8: 'If two logs have the same index and term in one place, they are the same in everything before it. The hash chain makes this checkable.',
  O9: 'The time in an entry is never earlier than the time in the entry before it, whatever the clocks do.',

  // Durability
  P1: "A message of term T leaves only after the sender's hard state holds term T, and the sender's vote in that term.",
  P2: "An entry that a replica acknowledges is on that replica's disk, and its hard state promises at least that entry.",
  P3: 'A promise is never overwritten with a shorter one. This matters most while a replica is recovering.',
  P4: 'A recovering replica judges candidates by its promise, does not campaign, and acknowledges only the entries that it holds.',
  P5: 'After a crash, a node reads the last hard state whose write had finished, or one whose write was requested later. The term in it never goes back.',
  P6: 'A hard state that cannot be read makes the directory a new incarnation, which is not a voter.',
  P7: 'A failed write to the log or the hard state stops the process. Nothing is retried on that handle.',
  P8: "The commit index in the hard state is at most the last durable index at which this log agrees with the leader's. So the entry that it names is on this disk, as it was committed.",
  P9: 'Below `--free-space-min`, a node takes no data from clients, and as leader it appends none. Below the second mark, the reserve, a node appends no blocks at all. A request that is refused for lack of space never stores any of its data.',
  P10: 'A full disk stops a node at most once each time that the disk is filled. At the next start, the node deletes its ballast to make room, or waits until there is space.',

  // Identity
  W1: 'A cluster is founded only when all members of `--cluster` say that they are empty. The member with the lowest id founds it.',
  W2: 'A member takes part in an election only after it has synced the founding record, which lists its incarnation.',
  W3: 'An empty node waits if it meets a node that belongs to a cluster. A member gives the founding record only to an incarnation that its configuration lists. A node that lost its disk or its promise never returns as the voter that it was.',
  W4: 'Nodes of different clusters or protocol versions do not talk to each other. A replica counts the writes of its hard state. If this counter went back, the replica has an old copy of its disk, and every node that remembers the higher counter refuses it.',
  W5: 'A recovered cluster has a new cluster id, and its voter has a new incarnation, so no voter of the old cluster is counted. An interrupted recovery leaves the directory of the old cluster, or a directory that only another run of the recovery can finish.',

  // Membership
  M1: 'The configuration in force on a replica is the newest one in its log. If the log lacks that entry, it is the newest one that the hard state or the base keeps as committed. It counts from the moment it is appended, and no longer once its entry is truncated.',
  M2: 'Only a learner that has caught up becomes a voter: it holds the log up to the previous configuration, and everything that was committed one heartbeat ago.',
  M3: 'In a joint configuration, commits, elections, read rounds and check-quorum each need a majority of both halves. O5 counts majorities in the same way.',
  M4: 'Only one change of the members is under way at a time. A leader begins it only after it has committed an entry of its own term, and only if the operator has seen the configuration that is in force.',
  M5: 'A replaced disk takes the place of the lost one without a command, once a majority of the voters is there without it.',
  M6: 'The other members find a member at the newest address that it gave itself, whichever members moved. A change of addresses alone changes no voter. A second process with the id of a member does not push the member out.',

  // Format levels
  U1: 'Only an entry of the log raises the format level. A leader makes that entry only when every member of its configuration is connected and has announced that it reads the new level. The level counts once the entry is committed, and never goes back.',
  U2: 'A leader makes an entry of a newer kind only after the raise to its level is committed. The only exception is the raise itself.',
  U3: 'Before a node writes anything of a newer level to its disk, its hard state names that level. A binary that does not read the level does not open the log, and changes nothing.',
  U4: "No disk holds an entry that its node's binary cannot read, and no node is sent a message that its binary cannot read.",
  U5: 'A node that cannot read the format level of a cluster is refused by a sentence that says which version is needed.',

  // Leadership transfer
  T1: "A leader tells a replica to campaign only when the replica has the leader's whole log on disk.",
  T2: 'A replica campaigns for a transfer only if the leader of the previous term named this replica and the end of its log.',
  T3: 'A leader appends nothing to its log while it hands over. If the hand-over does not succeed, the leader takes proposals again after the shortest election timeout.',
  T4: 'A leader that is told to stop first hands over, within a second, and serves requests meanwhile.',
  T5: 'A leader with a slow or full disk hands over only to a voter whose disk is clearly better, and at most once a minute in the whole cluster. If all nodes share one disk, no leader hands over for this reason.',

  // Reads and writes
  R1: "A leader confirms reads by numbered rounds of heartbeats. The reply to a heartbeat echoes the number of that heartbeat's round, and no other.",
  R2: "A read passes only after a majority has echoed a round that the leader sent after the read arrived. The echoes count only in the leader's own term and session (rule B3), and only after the first commit of that term.",
  R3: 'A block enters the log only in the term that it was forwarded for. The node that built it proposes it again only after it has applied an entry of a later term and has not met the block before that. So each block is in the log at most once, alone or joined with others.',
  R4: 'A lookup answers with the whole trace, or with a page that says where the next page begins. Pages follow the order of the log. Joined, they are the trace as of the last page.',
  R5: 'A node is ready only after it has applied everything that was committed before it met its leader, or before it became leader itself.',
  R6: 'A lookup notes where the log begins once, at its start. It reads nothing at or below that point, and everything above it. If blocks of the trace have expired right before a page, that page says so, and no other page does. If a base from another node removes blocks that a lookup still needs, the lookup starts again.',
  R7: 'What concurrent clients see on all nodes is linearizable: each trace is a set of spans that only grows. `test/support/history.ts` checks this exactly.',
  R8: 'An export is validated whole before any part of it is proposed. A damaged export changes nothing.',
  R9: 'A trace is answered from the bytes that were sent. Equal spans appear once. Equal sets of spans give equal bytes.',
  R10: 'A request is refused before its body is read if its bytes do not fit into the budget. Every byte that a node keeps was reserved first.',
  R11: 'A span above a limit is rejected whole, and the answer names the limit. The other spans of the request are stored. Nothing is cut.',
  R12: 'An acknowledged span is in a committed block, and so on a majority of the disks.',

  // Search
  Q1: 'A search finds the traces that a scan of all spans finds, and no others. No summary denies a span that is in its block. Only blocks that are not summarised yet can hide spans, and only those that start more than a minute after they were stored.',
  Q2: 'The summary of a block depends only on its spans and its block time. So all nodes have the same one, whether the builder made it or the index.',
  Q3: 'The pages of a search, joined, are the whole answer in order as of the first page, with each trace once, whichever nodes answer them. If spans of a trace expire between two pages, the rest of it can come again.',
  Q4: 'A linearizable search finds every span that was acknowledged, or that any linearizable read or search showed, before the search began. In mode AP, N3 and N5 also hold for the first page of a search.',
  Q5: 'A page that is not the last one says so, and says how far the search got. The next page gets further.',

  // Statistics
  Q6: 'On every node, each minute and service has as many spans as were acknowledged and have not expired. Exports without an answer may be there, too, and repeated ones twice.',

  // Change events
  Q7: 'Each change is told once: while its notice is in the log and less than three hours old, no other one is about it. Every node has an event for each notice that is left and newer than the last deletion, in the order of the log.',

  // AP mode
  N1: 'A node acknowledges alone only while the mode that it has applied is AP, and its hard state names the same epoch.',
  N2: 'A span that is acknowledged alone is on the disk of that node, in its own log or in a committed block.',
  N3: 'The node shows such a span in every lookup from then on: in both modes, after a restart, and alone.',
  N4: 'No read is called linearizable in an epoch in which somebody had acknowledged alone before the read began.',
  N5: 'A linearizable answer lacks an uncopied span only if it names the node that acknowledged it.',
  N6: 'The own blocks of a node enter the log in the order of its own log, and each of them once.',
  N7: 'When the faults have stopped for all nodes, every node has every span that a member acknowledged alone, and no own log holds anything that is not copied. Only damage to the own log excuses a loss.',
  N8: 'What a node says of its mode is what its hard state names, so it stays true after a crash.',

  // Retention and the log base
  K1: "A leader computes a lower and an upper bound for the median of all voters' clocks. The median lies between them, whatever time the clocks show that the leader has not heard.",
  K2: "The leader judges age by a time that is never later than its own clock or than the lower bound, and that advances by at most ten seconds a second. Nothing expires by age while the leader's clock is more than a minute outside the bounds, or while no majority was heard within the last minute.",
  K3: 'The log begins right after the entry that a committed trim names, and the trim itself stands above that entry. The beginning never moves back. Once a base is durable, nothing is written at or below it, not even by a repair.',
  K4: 'Trimmed entries give their space back: eventually no disk holds an entry at or below its base.',
  K5: 'Retention by age never trims an entry before its age is reached in real time, as long as the clocks of a majority of the voters are right.',
  K6: 'A base holds the configuration that was in force at its position, and never a later one (bug m8).',
  K7: 'A trim names the entry up to which the cluster trims its logs. A node that has a different entry there stops, and keeps its data.',
  K8: 'A node that is behind the base continues from the base. Its lookups return nothing of what was trimmed, and everything else. No node waits for an entry that has expired on the other nodes.',

  // Index and log on disk
  X1: 'The log ends before the first entry whose checksum, hash, chain or place is wrong; the only exceptions are holes (X5). A damaged entry is never treated as one that never existed.',
  X2: "The index is used only if the hash that it was flushed with is the hash of the log's entry at that index. Otherwise the index is rebuilt.",
  X3: 'A lookup searches all windows of the index, or fails. A missing or damaged record is never answered with "no such trace".',
  X4: 'A damaged or missing entry inside the log is repaired if it is committed. Only the entry whose hash the next entry names can take its place. The repair costs the node neither its vote nor its lead. A read that needs the entry waits for it, and says so if its deadline passes. If a term may begin at the entry, the node takes part only after it has the entry back.',
  X5: 'When the end of the log is verified, a faulty entry is kept as a hole only under three conditions. The log is whole from its end down to the promised tail, which stands above the hole. The hole is at or below the commit index of the hard state. The whole entries next above and below it are of one term. Then every entry outside the holes is the true one.',
  X6: "The simulated disk can do everything that damage to LevelDB's files does (test/platform/damage/possible.ts).",
  X7: 'The scrub reads every committed entry above the base from the disk, and looks up each block through every trace in it. The node repairs the damage that the scrub finds, so eventually every disk holds every such entry.',
  X8: '`quorate verify` changes nothing in the data directory, and reports no damage in the files that a healthy node left.',
  X9: 'Each kind of damage to the files of a node has the outcome that test/system/corruption/rows.ts lists, and no other.',
  X10: 'A window of the index is dropped only when all its entries are trimmed. Its keys are deleted only after a synced flush record no longer names the window, and when no lookup reads from it. Above the base, the index finds the same blocks as a scan of the log.',
  X11: 'If the index ends below the base of its log, or begins after the base, it is rebuilt from the base. No lookup is answered from it until that is done.',
  X12: 'A leader proposes to trim only entries that are applied, that lie above the base, and that are too old or more than the node may keep. The new base holds the configuration that was in force at the last of these entries.',

  // Archive
  V1: 'Each committed span is in the log, in exactly one file of the archive, or in both, from the `archive` entry on with which the archive begins.',
  V3: 'A deleted trace is in no file of the archive in the end, whether the log names the file or not.',
  V2: 'A held trace is never lost: before a file of the archive expires, its held traces are copied into files of their own, which stay until the release. No file is deleted before the log says that it expires.',
  V4: 'When the log says that a file of the archive respects a deletion, the file has no span of these traces. That stays so while the log names the file, whichever uploads end late.',

  // Deletion
  Y1: 'Once a client was told that a trace is deleted, no linearizable read shows it, and no read at all on a node that was connected. That stays so, also when clients send the trace again.',
  Y2: 'Once a node says that its files are clean of a deletion, no file of it has a span of these traces.',
  Y3: 'A trim names the newest `erase` entry that it removes, or a later one. So a node that begins at the base finds all deletions.',

  // Liveness
  L1: 'When the faults stop for a majority, its nodes become ready and equal, take writes and answer every read within a bounded time, whatever the other nodes do. When the faults stop for all nodes, all nodes do so.',
  L2: 'A running node answers a write, a read or a request for another leader within its deadline, whatever else is broken.',
  L3: 'The nodes come to rest: no node keeps another one busy without a reason.',
  L4: 'A leader steps down when its oldest uncommitted entry has waited for two election timeouts, whatever its heartbeats say. It also steps down when its own disk has written nothing for that long and the leader can take in nothing more. It then lets the other voters campaign first. Each time that this did not help, it waits longer before it steps down again.',
  L5: 'No node stops by itself, except after a failed write, when a majority refuses it, or when the cluster was recovered without it.',
  L6: 'A client is answered with spans or with one of the errors of docs/http.md, and never with another error.',
} as const;

export type InvariantName = keyof typeof invariants;

/** A failed check: the name of the violated invariant, followed by what was observed. */
export type ViolationMessage = `${InvariantName}: ${string}`;
