/**
 * Determines the format level that a node needs in order to read a message (rule B4 in docs/protocol.md). An older node
 * would close the connection, so transports drop messages that the peer cannot read, just as they do when a queue is
 * full. A sender that is waiting for a response then tries another node. Add each new message kind here with its level.
 */
import {
  minFormatLevelForBackupReports,
  minFormatLevelForPackTransfer,
  minFormatLevelForPolicy,
  minFormatLevelForStateTransfer,
  minFormatLevelForTakeOver,
  supportedFormatLevels,
  getRequiredFormatLevel,
} from '../../raft/format-level.ts';
import type { PeerMessage } from './transport.ts';

/** The level that introduced each kind of message. Every release can read the kinds that are not listed. */
const levelsByKind: Partial<Record<PeerMessage['kind'], number>> = {
  early: 2,
  'change-mode': 2,
  'mode-changed': 2,
  'ask-to-stop': 2,
  'stop-answered': 2,
  'all-may-stop': 2,
  settle: 2,
  'change-archive': 4,
  'archive-changed': 4,
  'write-archive': 4,
  'archive-written': 4,
  'erase-traces': 5,
  'traces-erased': 5,
  'packed-append': minFormatLevelForPackTransfer,
  'pack-rejected': minFormatLevelForPackTransfer,
  'transfer-request': minFormatLevelForStateTransfer,
  'transfer-response': minFormatLevelForStateTransfer,
  'change-backups': minFormatLevelForBackupReports,
  'backups-changed': minFormatLevelForBackupReports,
};

export function getMessageFormatLevel(message: PeerMessage): number {
  if (message.kind === 'change-archive' && message.change.what === 'take-over') return minFormatLevelForTakeOver;
  if (message.kind === 'report' && message.policy !== undefined) return minFormatLevelForPolicy;
  if (message.kind === 'fetched') return getRequiredFormatLevel(message.entry);
  if (message.kind !== 'raft') return levelsByKind[message.kind] ?? supportedFormatLevels.oldest;
  const entries = message.message.type === 'append' ? message.message.entries : [];
  return entries.reduce((level, entry) => Math.max(level, getRequiredFormatLevel(entry)), supportedFormatLevels.oldest);
}
