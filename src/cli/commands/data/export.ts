/**
 * `quorate export`: sends a cluster the spans that a stopped node acknowledged in AP mode but had not replicated. It is
 * meant for the disk of a node that will not return. A node that restarts replicates them automatically.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { pluralize } from '../../../common/format.ts';
import { exportSettings } from '../../../config/command-flags.ts';
import { exportLocalLog } from '../../offline/export-local-log.ts';
import { withDirectoryCopy } from '../../../platform/real/directory-copy.ts';
import { openRealPlatform } from '../../../platform/real/platform.ts';
import { getAuthHeaders } from '../../client/credentials.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { ProgressBar } from '../../output/progress-bar.ts';

const maxAttempts = 10;
const retryDelayMs = 1_000;
const timeoutMs = 30_000;

export const exportSpans = defineCommand({
  command: 'export',
  describe: "Send a stopped node's unreplicated spans (ap mode) to a cluster",
  settings: exportSettings,
  examples: { '$0 export --data ./data/n1 --url http://10.0.0.2:4318': '' },
  run: async ({ data: dataDir, url }) => {
    const bar = new ProgressBar();
    const { spans, blocks, corruptBlocks } = await withDirectoryCopy(dataDir, async (path) =>
      exportLocalLog({
        platform: await openRealPlatform({ dataDir: path }),
        send: (request) => sendExport(url, request),
        onProgress: (index, last) => bar.show('blocks', index, last),
      }),
    ).finally(() => bar.clear());
    for (const problem of corruptBlocks) process.stderr.write(`Not sent: ${problem}.\n`);
    process.stdout.write(
      blocks + corruptBlocks.length === 0
        ? `Nothing to send: all spans acknowledged by ${dataDir} have been replicated.\n`
        : `Sent ${pluralize(spans, 'span')} in ${pluralize(blocks, 'block')} to ${url}. ${dataDir} was not modified.\n`,
    );
    if (corruptBlocks.length > 0) process.exitCode = 1;
  },
});

/** Sends a request, and retries transient failures up to `maxAttempts` times. Throws CommandError. */
async function sendExport(url: string, request: Uint8Array): Promise<void> {
  for (let attempt = 1; ; attempt += 1) {
    const response = await fetch(`${url}/v1/traces`, {
      method: 'POST',
      headers: { ...(await getAuthHeaders(url)), 'content-type': 'application/x-protobuf', accept: 'application/json' },
      body: Buffer.from(request),
      signal: AbortSignal.timeout(timeoutMs),
    }).catch((error: unknown) => error);
    if (response instanceof Response) {
      await response.arrayBuffer();
      if (response.status === 200) return;
    }
    const isTransient = !(response instanceof Response) || [429, 502, 503, 504].includes(response.status);
    const reason = response instanceof Response ? `HTTP ${response.status}` : 'no response';
    if (!isTransient || attempt === maxAttempts)
      throw new CommandError(
        `failed to send spans to ${url} (${reason}): retry the command; spans that are sent twice are deduplicated`,
      );
    await delay(retryDelayMs);
  }
}
