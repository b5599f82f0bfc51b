/** The responses about the members, the leader and the health of a cluster, and about the server itself. */
import { z } from 'zod';
import { conflictSettings, leaderSettings, policySettings, retentionSettings } from '../../../common/safety-policy.ts';
import { spaceLevels } from '../../../platform/disk-space.ts';
import { modes } from '../../../raft/types.ts';
import { transferReasons } from '../../../replication/transport/transport.ts';
import type { StatusOptions } from '../../api-options.ts';
import { optionalArchiveStatus } from './archive.ts';
import { backupStatus } from './backups.ts';
import { boolean, integer, number, numbers, object, schemaFor, string, strings } from './object.ts';

type Cluster = StatusOptions['cluster'];

const mode = z.enum(modes);
const transferReason = z.enum(transferReasons);

export const acknowledgments = object({
  perSecond: [number, 'The number of exports acknowledged per second.'],
  p50Ms: [number, 'The median time to acknowledge an export, in milliseconds.'],
  p99Ms: [number, 'The 99th percentile of that time, in milliseconds.'],
});

const diskSpace = {
  freeBytes: [number, 'The space that the node can still use, excluding the ballast.'],
  totalBytes: [number, 'The size of the file system, or 0 if it is unknown.'],
  level: [z.enum(spaceLevels), 'How full the disk is.'],
} as const;

export const member = schemaFor<Cluster['status']['members'][number]>()(
  object({
    id: [string, 'The node ID.'],
    replica: [string, 'The node ID and the incarnation of its data directory.'],
    connected: [boolean, 'Whether this node is connected to it.'],
    peer: [string, 'Its address for other nodes.'],
    http: [string.nullable(), 'Its HTTP address.'],
    version: [string.nullable(), 'The release that it ran when it was last connected.'],
    maxFormatLevel: [
      integer.optional(),
      "Its `--max-format-level`, above which the cluster's format level does not rise. Absent without that flag.",
    ],
    role: [z.enum(['leader', 'follower', 'unknown']), 'Its Raft role.'],
    voter: [boolean, 'Whether it votes.'],
    learner: [boolean, 'Whether it is a learner, which becomes a voter once it has caught up.'],
    replaces: [string.nullable(), 'The member that this learner will replace.'],
    matchIndex: [integer.nullable(), 'The last entry known to be on its disk. Only the leader reports it.'],
    lagMs: [number.nullable(), 'How long ago it had every committed entry, as the leader sees it, in milliseconds.'],
    appliedIndex: [integer.nullable(), 'The last entry that it has applied.'],
    ready: [boolean.nullable(), 'Whether it can serve requests.'],
    waiting: [string.nullable(), 'Why it is not ready, according to its last report.'],
    recovering: [boolean.nullable(), 'Whether it is fetching entries that it has lost.'],
    stateTransfer: [
      object({
        donor: [string, 'The member that it copies from.'],
        copiedBytes: [integer, 'The size of the data copied so far.'],
        totalBytes: [integer, 'The estimated size of all data to copy.'],
        remainingMs: [
          integer.nullable(),
          'The estimated remaining time in milliseconds, or null if it is not known yet.',
        ],
      }).optional(),
      'Present while a new member copies its data from another.',
    ],
    modeEpoch: [integer.nullable(), 'The epoch of the mode in which it acknowledges exports.'],
    askedMode: [mode.nullable(), 'Its `--mode` flag, or null if that is unset or unknown.'],
    uncopied: [
      object({
        blocks: [integer, 'The number of blocks.'],
        spans: [integer, 'The number of spans.'],
        bytes: [integer, 'Their size.'],
        ageMs: [number, 'The age of the oldest block, in milliseconds.'],
      }).nullable(),
      'The data that exists only on its disk.',
    ],
    firstIndex: [integer.nullable(), 'The first entry on its disk.'],
    lastIndex: [integer.nullable(), 'The last entry on its disk.'],
    behind: [integer.nullable(), 'The number of committed entries that it lacked at its last report.'],
    behindMs: [number.nullable(), 'How long ago it had every committed entry, by its own report, in milliseconds.'],
    disk: [object(diskSpace).nullable(), 'Its disk space.'],
    syncP50Ms: [number.nullable(), 'The median duration of its recent synced log writes, in milliseconds.'],
    droppedLogRecords: [
      integer.nullable(),
      'The number of log records with a trace ID that `--logs events` has dropped since it started, including those that gateways reported to it. `--logs all` keeps such records.',
    ],
    acks: [acknowledgments.nullable(), 'The exports that it acknowledged recently.'],
  }),
);

export const modeStatus = object({
  mode: [mode, 'The mode of this node, which determines what an acknowledgment guarantees.'],
  modeEpoch: [integer, 'The number of mode switches. Pass it with a switch to detect a concurrent one.'],
  unsettled: [strings, 'After a switch to `cp`, the members that may have spans which the others lack.'],
});

const nodeHealth = {
  disk: [
    object({
      ...diskSpace,
      ballastBytes: [number, 'The size of the ballast file, which reserves space for emergencies.'],
      lowMarkBytes: [number, 'The free space below which the node accepts no data.'],
    }),
    'The disk space of this node.',
  ],
  logWrites: [
    object({
      syncP50Ms: [number, 'The median duration of a synced write, in milliseconds.'],
      syncP99Ms: [number, 'The 99th percentile of that duration, in milliseconds.'],
      queueP50Ms: [number, 'The median time that a write waited, in milliseconds.'],
      queueP99Ms: [number, 'The 99th percentile of that time, in milliseconds.'],
    }).nullable(),
    'The log writes of this node in the last ten seconds, or null if there were none.',
  ],
  queues: [
    object({
      exports: [integer, 'The number of exports that are waiting for a block.'],
      blocks: [integer, 'The number of blocks that are waiting to be committed.'],
      logBytes: [integer, 'The size of the entries that are waiting for the disk.'],
    }),
    'The queues of this node.',
  ],
  eventLoopDelayP99Ms: [number, 'The 99th percentile of the recent event loop delay of this node, in milliseconds.'],
} as const;

const policyStatus = object({
  settings: [
    z.array(
      object({
        name: [z.enum(policySettings), 'The setting.'],
        version: [
          integer,
          'How often it has changed. `--confirm-policy-change NAME:VERSION` allows a node to weaken it.',
        ],
      }),
    ),
    'The recorded settings that are in force.',
  ],
  conflicts: [
    z.array(
      object({
        node: [string, 'The node ID.'],
        settings: [z.array(z.enum(conflictSettings)), 'The settings that its flags weaken.'],
        message: [string, 'The problem and its remedy.'],
      }),
    ),
    'The connected nodes whose flags weaken the policy.',
  ],
});

const retentionPolicy = object({
  ageMs: [number.nullable(), 'The maximum age of spans in milliseconds, or null if they do not expire by age.'],
  bytes: [number.nullable(), 'The maximum size of the log, or null if spans do not expire by size.'],
  settings: [
    z.array(
      object({
        name: [z.enum(retentionSettings), 'The setting.'],
        version: [
          integer,
          'How often it has changed. `--confirm-policy-change NAME:VERSION` allows a node to shorten it.',
        ],
      }),
    ),
    'The settings that determine when data expires.',
  ],
});

const disagreement = object({
  setting: [z.enum([...retentionSettings, ...leaderSettings]), 'The name of the flag.'],
  nodes: [
    z.array(
      object({
        node: [string, 'The node ID.'],
        value: [string.nullable(), 'A description of its value, or null if it has not reported one.'],
      }),
    ),
    'The voters.',
  ],
  isPending: [boolean, "True if the change waits for the other voters, and false if the leader's value applies."],
  inForce: [string.nullable(), 'The value that applies while the change is pending, if there is one.'],
  confirmation: [string.nullable(), 'The value of `--confirm-policy-change` that applies a pending change, or null.'],
  message: [string, 'The problem and its remedy.'],
});

export const clusterStatus = modeStatus.extend(
  object({
    id: [string, 'The ID of this node.'],
    clusterId: [string.nullable(), 'The ID of the cluster, or null until this node has joined one.'],
    formatLevel: [integer.nullable(), 'The data format that all members can read. It rises after an upgrade.'],
    ready: [boolean, 'Whether this node can serve requests.'],
    waiting: [string.nullable(), 'Why this node is not ready, or null if it is.'],
    role: [z.enum(['leader', 'follower', 'pre-candidate', 'candidate', 'none']), 'The Raft role of this node.'],
    leader: [string.nullable(), 'The current leader, if one is known.'],
    leaderSinceMs: [number.nullable(), 'When it became leader, in milliseconds since the Unix epoch by its clock.'],
    term: [integer, 'The current Raft term.'],
    commitIndex: [integer, 'The last entry that this node knows to be committed.'],
    appliedIndex: [integer, 'The last entry that this node has applied.'],
    lastIndex: [integer, 'The last entry in the log of this node.'],
    promisedIndex: [
      integer.nullable(),
      'The end of a durable log tail that this node has lost. It votes by this index until it has the entries again.',
    ],
    configurationIndex: [
      integer.nullable(),
      'The log index of the current configuration. Pass it with a membership change to detect a concurrent one.',
    ],
    joint: [boolean, 'Whether a membership change is in joint consensus.'],
    voterSets: [z.array(strings), 'Every decision needs a majority of each set. There are two during joint consensus.'],
    stalledMs: [number.nullable(), 'How long nothing could be committed, in milliseconds. Null if commits succeed.'],
    acks: [acknowledgments.nullable(), 'The exports that all nodes acknowledged in the last seconds.'],
    lastWrite: [
      object({
        index: [integer, 'The log index of the write.'],
        committedMicros: [number, 'The time until it was committed, in microseconds.'],
        onDiskMicros: [z.record(string, number), 'The time until it was durable on each node, in microseconds.'],
      }).nullable(),
      'The timing of a recent write.',
    ],
    members: [z.array(member), 'The members. A null field of a member is unknown or does not apply.'],
    brokenLinks: [
      z.array(
        object({
          from: [string, 'The node that reports the failure.'],
          to: [string, 'The node that it cannot connect to.'],
          channel: [z.enum(['control', 'bulk']), '`bulk` if only the connection that carries spans is broken.'],
          error: [string, 'The last error.'],
        }),
      ),
      'The broken connections between members, as far as their reports reach this node.',
    ],
    applicants: [
      z.array(object({ id: [string, 'The node ID.'], peer: [string, 'Its address for other nodes.'] })),
      'Nodes that are waiting to be added.',
    ],
    ...nodeHealth,
    lastHandOver: [
      object({
        from: [string, 'The previous leader.'],
        to: [string, 'The new leader.'],
        why: [transferReason, 'The reason for the transfer.'],
        term: [integer, 'The term of the transfer.'],
        atMs: [number, 'When it happened, in milliseconds since the Unix epoch.'],
      }).nullable(),
      'The last leadership transfer since this node started.',
    ],
    retention: [
      schemaFor<Cluster['status']['retention']>()(
        object({
          ageMs: [number.nullable(), 'The maximum age of spans in milliseconds, or null if it is unlimited.'],
          bytes: [number.nullable(), 'The maximum size of the log, or null if it is unlimited.'],
          trimmedTo: [integer, 'The last entry that has expired, or 0.'],
          trimmedToMs: [number.nullable(), 'The time of that entry, in milliseconds since the Unix epoch.'],
        }),
      ),
      'The retention settings of this node, and what has expired.',
    ],
    retentionPolicy: [
      retentionPolicy.nullable(),
      'The retention in force, or null until this node has joined a cluster.',
    ],
    disagreements: [
      z.array(disagreement),
      'The settings that affect the whole cluster, and on which the voters differ.',
    ],
    backups: [z.array(backupStatus), 'The backups that have reported.'],
    packing: [
      schemaFor<NonNullable<Cluster['packingStatus']>>()(
        object({
          state: [
            z.enum(['off', 'waiting', 'on', 'failed']),
            'Whether this node writes packs. It is `waiting` until the format level allows packs, and `failed` from a failed verification until it restarts.',
          ],
          afterMs: [
            number.nullable(),
            'The age at which entries are packed in milliseconds, or null if packing is off.',
          ],
          packCount: [integer, 'The number of packs.'],
          bytes: [integer, 'The size of the packs.'],
          entryBytes: [integer, 'The size that their entries had before they were packed.'],
          pendingBytes: [integer, 'The estimated size of the entries that are old enough, but are not packed yet.'],
          error: [string.nullable(), 'Why packing has stopped or its last attempt failed, or null.'],
        }),
      ).nullable(),
      'The progress of packing on this node, or null until it has joined a cluster.',
    ],
    alertRules: [
      object({
        digest: [string, 'Equal on nodes that have the same rules.'],
        hasTraceRules: [boolean, 'Whether any rule needs whole traces.'],
      }).nullable(),
      'The alert rules of this node, or null if it runs without `--alert-rules`.',
    ],
    clockAlarm: [string.nullable(), 'A problem with the clocks and its remedy, or null.'],
    policy: [policyStatus.nullable(), 'The safety policy, or null until this node has joined a cluster.'],
    archive: [optionalArchiveStatus, 'The status of the archive, or null if there is none.'],
  }).shape,
);

const leaderChange = object({
  atMs: [number, 'When this node learned of the leader, in milliseconds since the Unix epoch.'],
  term: [integer, 'The term of the leader.'],
  leader: [string, 'The new leader.'],
  before: [string.nullable(), 'The previous leader, or null if this node had just started.'],
  gapMs: [number.nullable(), 'How long nothing could be committed, in milliseconds.'],
  why: [transferReason.nullable(), 'The reason for a leadership transfer, or null after an election.'],
});

const stateChange = object({
  atMs: [number, 'When it happened, in milliseconds since the Unix epoch.'],
  about: [z.enum(['connection', 'member', 'space', 'clock', 'mode']), 'What changed.'],
  node: [string, 'The affected node.'],
  from: [string.nullable(), 'The previous state.'],
  to: [string.nullable(), 'The new state.'],
});

export const clusterHistory = schemaFor<NonNullable<Cluster['history']>>()(
  object({
    sinceMs: [number, 'When this node began to record, in milliseconds since the Unix epoch.'],
    toMs: [number, 'The end of the last step, in milliseconds since the Unix epoch.'],
    stepMs: [number, 'The length of a step, in milliseconds.'],
    spans: [numbers, 'The number of spans committed in each step.'],
    leaders: [z.array(leaderChange), 'Changes of the leader.'],
    changes: [z.array(stateChange), 'Changes of connections, members, disk space, clocks and the mode.'],
  }),
);

export const digest = schemaFor<Awaited<ReturnType<Cluster['computeDigest']>>>()(
  object({
    index: [integer, 'The last entry that the checksums cover.'],
    begins: [integer, 'The retained log starts after this entry.'],
    logHash: [string, 'The hash chain of the log at `index`.'],
    indexDigest: [string, 'A checksum of the trace index.'],
    rowsDigest: [string.nullable(), 'A checksum of the rollups, or null if some spans have not been counted yet.'],
    references: [integer, 'The number of (trace, block) pairs in the index.'],
  }),
);

export const membership = object({
  configurationIndex: [integer, 'The log index of the configuration.'],
  voters: [strings, 'The voting members.'],
  learners: [strings, 'The members that are still catching up.'],
});

export const leader = object({ leader: [string, 'The new leader.'], term: [integer, 'Its term.'] });

export const stopPermit = object({
  id: [string, 'The ID of this node.'],
  okToStop: [boolean, 'Whether the node may stop.'],
  reason: [string.optional(), 'The reason for the decision. Absent with `all`.'],
  nodes: [strings.optional(), 'With `all`, the nodes that may stop.'],
  forMs: [number, 'How long the permit is valid, in milliseconds.'],
});

export const openApiDocument = z.looseObject({ openapi: string.describe('The version of the OpenAPI specification.') });
