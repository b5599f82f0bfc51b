/**
 * What must hold while a cluster is upgraded from a binary that does not read the newest format level to one that does
 * (rule B4; invariants U1, U3 and U4). Looked at from outside: what binaries are on the machines,
 * what is on their disks, what reaches them.
 */
import { type FormatRange, formatRange } from '../../src/raft/format-level.ts';
import { getMessageFormatLevel } from '../../src/replication/transport/message-level.ts';
import type { PeerMessage } from '../../src/replication/transport/transport.ts';
import type { EntryOnDisk } from './disk-view.ts';
import type { SimNode } from './sim-node.ts';
import { demand } from './witness.ts';

export const newFormats = formatRange;
const oldestSimulatedLevel = 2;
/** One range for each earlier release, because an upgrade may skip some. */
export const oldFormats: readonly FormatRange[] = Array.from(
  { length: formatRange.newest - oldestSimulatedLevel },
  (_, back) => ({ oldest: formatRange.oldest, newest: formatRange.newest - 1 - back }),
);

/** `node` made an entry durable; `members` are all members. */
export function checkWritten(node: SimNode, { index, kind, level }: EntryOnDisk, members: readonly SimNode[]): void {
  demand(
    node.formats.newest >= level,
    () => `U4: entry ${index}, ${kind}, is on the disk of ${node.id}, whose binary does not read it`,
  );
  const marked = node.view.hardState()?.formatLevelWritten ?? 0;
  demand(
    marked >= level,
    () => `U3: entry ${index}, ${kind}, is on the disk of ${node.id} before its hard state says so`,
  );
  const old = kind === 'format-level' ? members.filter(({ formats }) => formats.newest < level) : [];
  demand(
    old.length === 0,
    () => `U1: entry ${index} raises the level, which ${old.map(({ id }) => id).join(', ')} cannot read`,
  );
}

/** A message reached `node`. */
export function checkReceived(node: SimNode, message: PeerMessage): void {
  demand(
    getMessageFormatLevel(message) <= node.formats.newest,
    () => `U4: a message (${message.kind}) reached ${node.id}, whose binary does not read it`,
  );
}
