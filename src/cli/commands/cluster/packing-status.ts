/** Formats the progress of packing for `quorate cluster status`. */
import { formatBytes } from '../../../common/format.ts';
import { formatDurationFlag } from '../../../config/flag-values.ts';
import type { PackingStatus } from '../../../replication/maintenance/packer.ts';
import { formatTable } from '../../output/table.ts';

export interface NodePacking {
  readonly id: string;
  /** Null if the node did not respond, has not joined the cluster, or runs a version without packs. */
  readonly packing: PackingStatus | null;
}

const header = ['ID', 'PACKING', 'PACKS', 'SIZE', 'ORIGINAL', 'PENDING', 'DONE'];

/** Returns a table followed by any errors, or null if no node has anything to report, as in a new cluster. */
export function formatPacking(nodes: readonly NodePacking[]): string | null {
  if (!nodes.some(({ packing }) => packing !== null && isNoteworthy(packing))) return null;
  const rows = nodes.map(({ id, packing }) => [
    id,
    ...(packing === null ? header.slice(1).map(() => '-') : formatColumns(packing)),
  ]);
  const errors = nodes.flatMap(({ id, packing }) => {
    if (packing?.error == null) return [];
    const outcome = packing.state === 'failed' ? 'has stopped until the node restarts' : 'failed and will be retried';
    return [`packing on ${id} ${outcome}: ${packing.error}`];
  });
  return [formatTable(header, rows), ...errors].join('\n\n');
}

const isNoteworthy = ({ state, packCount, pendingBytes, error }: PackingStatus): boolean =>
  state !== 'on' || packCount > 0 || pendingBytes > 0 || error !== null;

function formatColumns(packing: PackingStatus): string[] {
  const { state, packCount, bytes, entryBytes, pendingBytes } = packing;
  const sizes = [String(packCount), formatBytes(bytes), formatBytes(entryBytes)];
  if (state === 'off') return [formatState(packing), ...sizes, '-', '-'];
  const percentDone = pendingBytes === 0 ? 100 : Math.floor((100 * entryBytes) / (entryBytes + pendingBytes));
  return [formatState(packing), ...sizes, formatBytes(pendingBytes), `${percentDone}%`];
}

function formatState({ state, afterMs }: PackingStatus): string {
  if (state === 'waiting') return 'waiting for the format upgrade';
  return state === 'on' && afterMs !== null ? `after ${formatDurationFlag(afterMs)}` : state;
}
