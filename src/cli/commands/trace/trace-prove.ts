/** `quorate trace prove`: prints a proof with which an auditor can verify an archived trace offline. */
import { formatTraceNotFound } from '../../client/fetch-trace.ts';
import { findProofShortfall } from '../../../common/proof-coverage.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson, archiveRepairHint } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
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
    if (response.proof !== null) await printAll([response.proof]);
    const shortfall = findProofShortfall(traceId, response, formatShortTime);
    if (shortfall === null) return;
    const message = sanitizeForTerminal(shortfall.message);
    if (shortfall.kind === 'unreadable') throw new CommandError(`${message}. ${archiveRepairHint}`);
    if (shortfall.kind === 'none') throw new CommandError(message);
    process.stderr.write(`${message}.\n`);
  },
});
