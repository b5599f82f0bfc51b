/** `quorate trace prove`: prints a proof with which an auditor can verify an archived trace offline. */
import { describeFaults, type FileFault } from '../../../common/archive-faults.ts';
import { connectionSettings } from '../../../config/command-flags.ts';
import { invalidTraceIdMessage, extractTraceId } from '../../../otlp/trace-id.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { pluralize } from './deletions.ts';
import { fetchJson, archiveRepairHint } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';

interface ProofResponse {
  readonly proof: string | null;
  /** The number of spans of the trace that the proof does not cover. */
  readonly unproven: number;
  readonly provableFromMs: number | null;
  /** Archive files that could not be read, and may contain more spans. */
  readonly skippedFiles?: readonly FileFault[];
  /** Reported only by a gateway with `--cells`. */
  readonly cells?: readonly { readonly cell: string; readonly unproven: number }[];
}

export const traceProve = defineCommand({
  command: 'prove <trace-id>',
  describe: 'Print a proof of an archived trace, for an auditor',
  args: { 'trace-id': 'As any tool shows it: hex digits, a UUID, or a whole traceparent' },
  settings: connectionSettings,
  examples: { '$0 trace prove TRACE_ID > trace.proof': '' },
  run: async ({ url }, argv) => {
    const argument = String(argv['trace-id']);
    const traceId = extractTraceId(argument);
    if (traceId === null) throw new CommandError(`${JSON.stringify(argument)} ${invalidTraceIdMessage}.`);
    const notFoundMessage = `No span of trace ${traceId} was found. Check the trace id; the trace may also have expired.`;
    const response = (await fetchJson(url, `/api/v1/cluster/proofs/${traceId}`, {
      notFoundMessage,
    })) as ProofResponse;
    const { proof, unproven: unprovenSpanCount, provableFromMs, skippedFiles = [], cells = [] } = response;
    const pendingCells = cells
      .filter((cellResult) => cellResult.unproven > 0)
      .map(({ cell }) => sanitizeForTerminal(cell));
    const location =
      pendingCells.length === 0 ? '' : ` in ${pendingCells.length === 1 ? 'cell' : 'cells'} ${pendingCells.join(', ')}`;
    const reason =
      provableFromMs === null
        ? 'cannot be proven: that needs nodes with --archive and --archive-proofs when spans are stored.'
        : `can be proven from ${formatShortTime(provableFromMs)} on, once the next file of the archive is written.`;
    if (proof !== null) await printAll([proof]);
    if (skippedFiles.length > 0)
      throw new CommandError(
        `Spans of this trace may be missing from the proof: ${sanitizeForTerminal(describeFaults(skippedFiles))}. ${archiveRepairHint}`,
      );
    if (proof === null) throw new CommandError(`Trace ${traceId} ${reason}`);
    if (unprovenSpanCount > 0)
      process.stderr.write(`${pluralize(unprovenSpanCount, 'more span')} of this trace${location} ${reason}\n`);
  },
});
