/**
 * Checks the invariants of an upgrade to a binary that reads a newer format level (rules B4 and B5 in docs/protocol.md;
 * invariants U1, U3, U4 and U6 in invariants.ts). It observes only which binary each machine runs, what is on its disk,
 * and which messages reach it.
 */
import { type FormatRange, minWritableFormatLevel, supportedFormatLevels } from '../../src/raft/format-level.ts';
import { canReadMessage, type PeerMessage } from '../../src/replication/transport/transport.ts';
import type { EntryOnDisk } from './entry-on-disk.ts';
import type { FeatureOverrides } from './features.ts';
import type { SimRandom } from './platform/random.ts';
import type { SimNode } from './sim-node.ts';
import { assertInvariant } from './invariant-checker.ts';

export interface Upgrade {
  /** A `rolling` upgrade replaces one node at a time. A `restart` stops all of them, and passes the barrier. */
  readonly kind: 'rolling' | 'restart';
  /** The levels that the old binary reads. */
  readonly formats: FormatRange;
}

/**
 * The old binary is this code with a lower level, and the workload needs tenants. Level 10 predates the safety policy,
 * and level 15 does not. The fixtures in test/releases cover the data of real releases.
 */
const oldLevels = [10, minWritableFormatLevel - 1];

/** Fraction of seeds that restart all nodes from an old level, and of the others that perform a rolling upgrade. */
const restartShare = 0.12;
const rollingShare = 0.15;

/** Returns null if the nodes start with the current binary. */
export function drawUpgrade(random: SimRandom, features: FeatureOverrides, hasForcedModes: boolean): Upgrade | null {
  const { oldest } = supportedFormatLevels;
  if (features.barrier ?? random.fork('barrier').chance(restartShare))
    return { kind: 'restart', formats: { oldest, newest: random.fork('release').pick(oldLevels) } };
  if (features['rolling-upgrade'] ?? (!hasForcedModes && random.fork('upgrade').chance(rollingShare)))
    return { kind: 'rolling', formats: { oldest, newest: minWritableFormatLevel } };
  return null;
}

/** Checks an entry that an upgraded leader has appended. `committedLevel` is the highest that any node has reported. */
export function checkBarrier({ index, kind, payload }: EntryOnDisk, committedLevel: number): void {
  const isAllowed = kind === 'configuration' || kind === 'format-level' || (kind === 'noop' && payload.length === 0);
  assertInvariant(
    isAllowed || committedLevel >= minWritableFormatLevel,
    () => `U6: entry ${index} (${kind}) was appended at format level ${committedLevel}`,
  );
}

/** Checks an entry that has become durable on `node`. */
export function checkWrittenFormat(
  node: SimNode,
  { index, kind, formatLevel }: EntryOnDisk,
  members: readonly SimNode[],
): void {
  assertInvariant(
    node.formats.newest >= formatLevel,
    () => `U4: entry ${index} (${kind}) is on the disk of ${node.id}, whose binary cannot read it`,
  );
  const recordedLevel = node.view.hardState()?.formatLevelWritten ?? 0;
  assertInvariant(
    recordedLevel >= formatLevel,
    () => `U3: entry ${index} (${kind}) is on the disk of ${node.id} before its hard state records the format level`,
  );
  const outdatedMembers = kind === 'format-level' ? members.filter(({ formats }) => formats.newest < formatLevel) : [];
  assertInvariant(
    outdatedMembers.length === 0,
    () =>
      `U1: entry ${index} raises the format to a level that ${outdatedMembers.map(({ id }) => id).join(', ')} cannot read`,
  );
}

/** Checks a message that has been delivered to `node`. */
export function checkReceivedFormat(node: SimNode, message: PeerMessage): void {
  assertInvariant(
    canReadMessage(node.formats, message),
    () => `U4: a message (${message.kind}) reached ${node.id}, whose binary cannot read it`,
  );
}
