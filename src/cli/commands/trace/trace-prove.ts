/** `quorate trace prove`: a file by which an auditor can check an archived trace without a node. */
import { describeFaults, type FileFault } from '../../../common/archive-faults.ts';
import { connectionSettings } from '../../../config/command-flags.ts';
import { invalidTraceIdMessage, extractTraceId } from '../../../otlp/trace-id.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { counted } from './deletions.ts';
import { fetchJson, repairAdvice } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { sanitize } from '../../output/terminal-text.ts';

interface Answer {
  readonly proof: string | null;
  readonly unproven: number;
  readonly provableFromMs: number | null;
  /** Archive files that could not be read, and may have more spans. */
  readonly skippedFiles?: readonly FileFault[];
  /** Only a gateway with --cells reports them. */
  readonly cells?: readonly { readonly cell: string; readonly unproven: number }[];
}

export const traceProve = defineCommand({
  command: 'prove <trace-id>',
  describe: 'Print a proof of an archived trace, for an auditor',
  args: { 'trace-id': 'As any tool shows it: hex digits, a UUID, or a whole traceparent' },
  settings: connectionSettings,
  examples: { '$0 trace prove TRACE_ID > trace.proof': '' },
  run: async ({ url }, argv) => {
    const given = String(argv['trace-id']);
    const traceId = extractTraceId(given);
    if (traceId === null) throw new CommandError(`${JSON.stringify(given)} ${invalidTraceIdMessage}.`);
    const notFound = `No span of trace ${traceId} was found. Check the trace id; the trace may also have expired.`;
    const answer = (await fetchJson(url, `/api/v1/cluster/proofs/${traceId}`, { notFound })) as Answer;
    const { proof, unproven, provableFromMs, skippedFiles = [], cells = [] } = answer;
    const pending = cells.filter((one) => one.unproven > 0).map(({ cell }) => sanitize(cell));
    const location = pending.length === 0 ? '' : ` in ${pending.length === 1 ? 'cell' : 'cells'} ${pending.join(', ')}`;
    const reason =
      provableFromMs === null
        ? 'cannot be proven: that needs nodes with --archive and --archive-proofs when spans are stored.'
        : `can be proven from ${formatShortTime(provableFromMs)} on, once the next file of the archive is written.`;
    if (proof !== null) await printAll([proof]);
    if (skippedFiles.length > 0)
      throw new CommandError(
        `Spans of this trace may be missing from the proof: ${sanitize(describeFaults(skippedFiles))}. ${repairAdvice}`,
      );
    if (proof === null) throw new CommandError(`Trace ${traceId} ${reason}`);
    if (unproven > 0) process.stderr.write(`${counted(unproven, 'more span')} of this trace${location} ${reason}\n`);
  },
});
