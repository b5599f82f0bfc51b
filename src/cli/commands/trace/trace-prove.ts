/** `quorate trace prove`: prints a proof with which an auditor can verify an archived trace offline. */
import { formatTraceNotFound } from '../../client/fetch-trace.ts';
import { describeFaults, type FileFault } from '../../../common/archive-faults.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson, archiveRepairHint } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { formatRowCounts } from '../archive/row-counts.ts';
import { parseTraceIdArgument, traceIdArgs } from './trace-id-argument.ts';

interface ProofResponse {
  readonly proof: string | null;
  /** The number of spans of the trace that the proof does not cover. */
  readonly unproven: number;
  /** Like `unproven`, for OTLP log records. */
  readonly unprovenRecords?: number;
  /** When the uncovered spans can be proven, or null if they never can. */
  readonly provableFromMs: number | null;
  /** Archive files that could not be read, and may contain more spans. */
  readonly skippedFiles?: readonly FileFault[];
  /** Reported only by a gateway with `--cells`. */
  readonly cells?: readonly { readonly cell: string; readonly unproven: number; readonly unprovenRecords?: number }[];
}

export const traceProve = defineCommand({
  command: 'prove <trace-id>',
  describe: 'Print an integrity proof for an archived trace, for offline verification',
  args: traceIdArgs,
  settings: connectionSettings,
  examples: { '$0 trace prove TRACE_ID > trace.proof': '' },
  run: async ({ url }, argv) => {
    const traceId = parseTraceIdArgument(argv);
    const notFoundMessage = formatTraceNotFound(traceId);
    const response = (await fetchJson(url, `/api/v1/cluster/proofs/${traceId}`, { notFoundMessage })) as ProofResponse;
    const {
      proof,
      unproven: unprovenSpanCount,
      unprovenRecords = 0,
      provableFromMs,
      skippedFiles = [],
      cells = [],
    } = response;
    const pendingCells = cells
      .filter((cellResult) => cellResult.unproven + (cellResult.unprovenRecords ?? 0) > 0)
      .map(({ cell }) => sanitizeForTerminal(cell));
    const location =
      pendingCells.length === 0 ? '' : ` in ${pendingCells.length === 1 ? 'cell' : 'cells'} ${pendingCells.join(', ')}`;
    const provabilityClause =
      provableFromMs === null
        ? 'cannot be proven: --archive and --archive-proofs must be in effect before the spans are stored, and enabling proofs usually takes up to two --archive-every periods'
        : `can be proven after ${formatShortTime(provableFromMs)}, once the next archive file is written`;
    if (proof !== null) await printAll([proof]);
    if (skippedFiles.length > 0)
      throw new CommandError(
        `${proof === null ? 'no proof was found in the readable archive files' : 'parts of this trace may be missing from the proof'}: ${sanitizeForTerminal(describeFaults(skippedFiles))}. ${archiveRepairHint}`,
      );
    if (proof === null) throw new CommandError(`trace ${traceId} ${provabilityClause}`);
    if (unprovenSpanCount + unprovenRecords > 0)
      process.stderr.write(
        `${formatRowCounts(unprovenSpanCount, unprovenRecords, 'more')} of this trace${location} ${provabilityClause}.\n`,
      );
  },
});
