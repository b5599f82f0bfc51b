/**
 * `quorate export`: sends a cluster the spans and log records that a stopped node acknowledged in AP mode but had not
 * replicated. It is meant for the disk of a node that will not return. A node that restarts replicates them
 * automatically.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { pluralize } from '../../../common/format.ts';
import { exportSettings } from '../../../config/command-flags.ts';
import { exportLocalLog } from '../../offline/export-local-log.ts';
import type { Signal } from '../../../otlp/constants.ts';
import { decodeExportResponse } from '../../../otlp/responses.ts';
import { withDirectoryCopy } from '../../../platform/real/directory-copy.ts';
import { openRealPlatform } from '../../../platform/real/platform.ts';
import { getAuthHeaders } from '../../client/credentials.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';

const maxAttempts = 10;
const retryDelayMs = 1_000;
const timeoutMs = 30_000;
const logsUnsupportedMessage =
  'the cluster does not accept log records: upgrade it, or start its nodes without --logs off';

export const exportSpans = defineCommand({
  command: 'export',
  describe: "Send a stopped node's unreplicated spans and log records (ap mode) to a cluster",
  settings: exportSettings,
  examples: { '$0 export --data ./data/n1 --url http://10.0.0.2:4318': '' },
  run: async ({ data: dataDir, url }) => {
    const bar = new ProgressBar();
    const rejected = { count: 0, firstReason: '' };
    const sendLogs = async (request: Uint8Array, recordCount: number): Promise<void> => {
      const response = await sendExport(url, 'logs', request);
      const { rejectedSpans: count, message } =
        response === null
          ? { rejectedSpans: recordCount, message: logsUnsupportedMessage }
          : decodeExportResponse(response);
      if (rejected.count === 0) rejected.firstReason = message;
      rejected.count += count;
    };
    const { spans, records, blocks, corruptBlocks } = await withDirectoryCopy(dataDir, async (path) =>
      exportLocalLog({
        platform: await openRealPlatform({ dataDir: path }),
        send: async (request) => void (await sendExport(url, 'traces', request)),
        sendLogs,
        onProgress: (index, last) => bar.show('blocks', index, last),
      }),
    ).finally(() => bar.clear());
    for (const problem of corruptBlocks) process.stderr.write(`Not sent: ${problem}.\n`);
    if (rejected.count > 0)
      process.stderr.write(
        `Rejected: ${pluralize(rejected.count, 'log record')} (${sanitizeForTerminal(rejected.firstReason)}). Keep ${dataDir} if you need them, and repeat the command after resolving the cause.\n`,
      );
    const recordText = records === 0 ? '' : ` and ${pluralize(records - rejected.count, 'log record')}`;
    process.stdout.write(
      blocks + corruptBlocks.length === 0
        ? `Nothing to send: all spans acknowledged by ${dataDir} have been replicated.\n`
        : `Sent ${pluralize(spans, 'span')}${recordText} in ${pluralize(blocks, 'block')} to ${url}. ${dataDir} was not modified.\n`,
    );
    if (corruptBlocks.length > 0 || rejected.count > 0) process.exitCode = 1;
  },
});

/**
 * Sends a request, and retries transient failures up to `maxAttempts` times. Resolves with the response body, or with
 * null if the request has logs and the cluster does not accept them. Throws CommandError.
 */
async function sendExport(url: string, signal: Signal, request: Uint8Array): Promise<Uint8Array | null> {
  const items = signal === 'logs' ? 'log records' : 'spans';
  for (let attempt = 1; ; attempt += 1) {
    const response = await fetch(`${url}/v1/${signal}`, {
      method: 'POST',
      headers: { ...(await getAuthHeaders(url)), 'content-type': 'application/x-protobuf', accept: 'application/json' },
      body: Buffer.from(request),
      signal: AbortSignal.timeout(timeoutMs),
    }).catch((error: unknown) => error);
    if (response instanceof Response) {
      const body = new Uint8Array(await response.arrayBuffer());
      if (response.status === 200) return body;
      if (response.status === 404 && signal === 'logs') return null;
    }
    const isTransient = !(response instanceof Response) || [429, 502, 503, 504].includes(response.status);
    const reason = response instanceof Response ? `HTTP ${response.status}` : 'no response';
    if (!isTransient || attempt === maxAttempts)
      throw new CommandError(
        `failed to send ${items} to ${url} (${reason}): retry the command; ${items} that are sent twice are deduplicated`,
      );
    await delay(retryDelayMs);
  }
}
