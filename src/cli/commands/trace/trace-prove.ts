/** `quorate trace prove`: prints a proof with which an auditor can verify an archived trace offline. */
import { formatTraceNotFound } from '../../client/fetch-trace.ts';
import { describeFaults } from '../../../common/archive-faults.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson, archiveRepairHint } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { formatRowCounts } from '../archive/row-counts.ts';
import { parseTraceIdArgument, traceIdArgs } from './trace-id-argument.ts';
import type { ApiResponse } from '../../../api/v1/client-types.ts';

type ProofResponse = ApiResponse<'proveTrace'>;

export const traceProve = defineClientCommand({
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
