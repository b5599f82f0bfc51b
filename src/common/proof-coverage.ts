/** Describes what the proof of a trace lacks, for the CLI and the web UI. */
import { describeFaults, type FileFault } from './archive-faults.ts';
import { formatRowCounts } from './row-counts.ts';

interface UnprovenRows {
  readonly unproven: number;
  readonly unprovenRecords?: number;
}

/** The response of `GET /api/v1/cluster/proofs/:traceId`. */
interface ProofResponse extends UnprovenRows {
  readonly proof: string | null;
  readonly provableFromMs: number | null;
  readonly skippedFiles?: readonly FileFault[];
  readonly cells?: readonly (UnprovenRows & { readonly cell: string })[];
}

export interface ProofShortfall {
  /** `unreadable`: archive files were skipped. `none`: there is no proof. `partial`: it omits stored rows. */
  readonly kind: 'unreadable' | 'none' | 'partial';
  readonly message: string;
}

const hasUnprovenRows = ({ unproven, unprovenRecords = 0 }: UnprovenRows): boolean => unproven + unprovenRecords > 0;

/** Returns null if the proof covers everything that is stored of the trace. */
export function findProofShortfall(
  traceId: string,
  response: ProofResponse,
  formatTime: (ms: number) => string,
): ProofShortfall | null {
  const { proof, unproven, unprovenRecords = 0, provableFromMs, skippedFiles = [], cells = [] } = response;
  if (skippedFiles.length > 0) {
    const summary =
      proof === null
        ? 'no proof was found in the readable archive files'
        : 'parts of this trace may be missing from the proof';
    return { kind: 'unreadable', message: `${summary}: ${describeFaults(skippedFiles)}` };
  }
  const provability =
    provableFromMs === null
      ? 'cannot be proven: --archive and --archive-proofs must be in effect before the spans are stored, and enabling proofs usually takes up to two --archive-every periods'
      : `can be proven after ${formatTime(provableFromMs)}, once the next archive file is written`;
  if (proof === null) return { kind: 'none', message: `trace ${traceId} ${provability}` };
  if (!hasUnprovenRows(response)) return null;
  const pendingCells = cells.filter(hasUnprovenRows).map(({ cell }) => cell);
  const location =
    pendingCells.length === 0 ? '' : ` in ${pendingCells.length === 1 ? 'cell' : 'cells'} ${pendingCells.join(', ')}`;
  const rows = formatRowCounts(unproven, unprovenRecords, 'more');
  return { kind: 'partial', message: `${rows} of this trace${location} ${provability}` };
}
