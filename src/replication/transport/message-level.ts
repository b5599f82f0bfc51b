/**
 * The format level that a node must read to take a message (rule B4). A node with an older version would close the
 * connection. So transports drop a message that the peer cannot read, as they do when a queue is full, and a sender
 * that waits for an answer asks another node. A kind of message that comes with a newer level gets its case here.
 */
import { formatLevelOfTakeOver, formatRange, getRequiredFormatLevel } from '../../raft/format-level.ts';
import type { PeerMessage } from './transport.ts';

const fromLevel2: ReadonlySet<PeerMessage['kind']> = new Set([
  'early',
  'change-mode',
  'mode-changed',
  'ask-to-stop',
  'stop-answered',
  'all-may-stop',
  'settle',
]);

const fromLevel4: ReadonlySet<PeerMessage['kind']> = new Set([
  'change-archive',
  'archive-changed',
  'write-archive',
  'archive-written',
]);

const fromLevel5: ReadonlySet<PeerMessage['kind']> = new Set(['erase-traces', 'traces-erased']);

export function levelOfMessage(message: PeerMessage): number {
  if (message.kind === 'change-archive' && message.change.what === 'take-over') return formatLevelOfTakeOver;
  if (fromLevel5.has(message.kind)) return 5;
  if (fromLevel4.has(message.kind)) return 4;
  if (fromLevel2.has(message.kind)) return 2;
  if (message.kind === 'fetched') return getRequiredFormatLevel(message.entry);
  const entries = message.kind === 'raft' && message.message.type === 'append' ? message.message.entries : [];
  return entries.reduce((level, entry) => Math.max(level, getRequiredFormatLevel(entry)), formatRange.oldest);
}
