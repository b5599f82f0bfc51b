/**
 * Checks the invariants of a rolling upgrade to a binary that reads a newer format level (rule B4 in docs/protocol.md;
 * invariants U1, U3 and U4 in invariants.ts). It observes only which binary each machine runs, what is on its disk, and
 * which messages reach it.
 */
import {
  type FormatRange,
  minFormatLevelForLogRecords,
  minFormatLevelForTenants,
  supportedFormatLevels,
} from '../../src/raft/format-level.ts';
import { canReadMessage, type PeerMessage } from '../../src/replication/transport/transport.ts';
import type { EntryOnDisk } from './entry-on-disk.ts';
import type { SimRandom } from './platform/random.ts';
import type { SimNode } from './sim-node.ts';
import { assertInvariant } from './invariant-checker.ts';

const oldestSimulatedLevel = 2;

/**
 * Draws the format levels of the binary from which a cluster is upgraded. About half of the clusters start one level
 * behind, and the others skip releases. Level 8 adds only log records, and level 9 only tenants, so a run without that
 * feature never starts at the level just below it.
 */
export function drawOldFormats(
  random: SimRandom,
  { hasRecords, hasTenants }: { readonly hasRecords: boolean; readonly hasTenants: boolean },
): FormatRange {
  const { oldest, newest } = supportedFormatLevels;
  const levels = Array.from({ length: newest - oldestSimulatedLevel }, (_, index) => newest - 1 - index).filter(
    (level) =>
      (hasRecords || level + 1 !== minFormatLevelForLogRecords) &&
      (hasTenants || level + 1 !== minFormatLevelForTenants),
  );
  return { oldest, newest: random.pick(random.chance(0.4) ? levels.slice(0, 1) : levels) };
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
