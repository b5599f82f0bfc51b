/**
 * Determines the format level that a node needs in order to read a message (rule B4 in docs/protocol.md). An older node
 * would close the connection, so transports drop messages that the peer cannot read, just as they do when a queue is
 * full. A sender that is waiting for a response then tries another node. Add each new message kind here with its level.
 */
import {
  minFormatLevelForPackTransfer,
  minFormatLevelForTakeOver,
  supportedFormatLevels,
  getRequiredFormatLevel,
} from '../../raft/format-level.ts';
import type { PeerMessage } from './transport.ts';

const level2Kinds: ReadonlySet<PeerMessage['kind']> = new Set([
  'early',
  'change-mode',
  'mode-changed',
  'ask-to-stop',
  'stop-answered',
  'all-may-stop',
  'settle',
]);

const level4Kinds: ReadonlySet<PeerMessage['kind']> = new Set([
  'change-archive',
  'archive-changed',
  'write-archive',
  'archive-written',
]);

const level5Kinds: ReadonlySet<PeerMessage['kind']> = new Set(['erase-traces', 'traces-erased']);

export function getMessageFormatLevel(message: PeerMessage): number {
  if (message.kind === 'packed-append' || message.kind === 'pack-rejected') return minFormatLevelForPackTransfer;
  if (message.kind === 'change-archive' && message.change.what === 'take-over') return minFormatLevelForTakeOver;
  if (level5Kinds.has(message.kind)) return 5;
  if (level4Kinds.has(message.kind)) return 4;
  if (level2Kinds.has(message.kind)) return 2;
  if (message.kind === 'fetched') return getRequiredFormatLevel(message.entry);
  const entries = message.kind === 'raft' && message.message.type === 'append' ? message.message.entries : [];
  return entries.reduce((level, entry) => Math.max(level, getRequiredFormatLevel(entry)), supportedFormatLevels.oldest);
}
