/**
 * `quorate cluster ok-to-stop`: waits until it is safe to stop a node. Supervisors run it before stopping a node, so
 * that the cluster keeps its quorum however many nodes are due for a restart.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connectionSettings } from '../../../config/client-flags.ts';
import { parseDurationMs, createBooleanSetting } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { connectToCluster } from '../../client/client-command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import type { ApiResponse } from '../../../api/v1/client-types.ts';

const pollIntervalMs = 500;

const okToStopSettings = defineSettings({
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URL of the node to be stopped. Only --all accepts several.' },
  wait: {
    kind: 'scalar',
    placeholder: 'AGE',
    description: 'How long to wait for the node to become safe to stop. The command fails if this timeout expires.',
    parse: parseDurationMs,
    default: '5m',
  },
  all: createBooleanSetting('Allows all nodes to stop, for a full cluster shutdown.'),
});

export const clusterOkToStop = defineCommand({
  command: 'ok-to-stop',
  describe: 'Wait until a node can be stopped without losing quorum; only one node is allowed to stop at a time',
  settings: okToStopSettings,
  epilogue:
    'Exits with code 0 if the node can be stopped. You can stop the next node once this one has restarted and is ready.',
  run: async ({ url: urls, wait: waitMs, all: shouldStopAll }) => {
    if (urls.length > 1 && !shouldStopAll)
      throw new CommandError(
        `--url lists ${urls.length} nodes, but this command applies to one: pass the node to be stopped, for example --url ${urls[0]}`,
      );
    const url = await connectToCluster(urls);
    if (shouldStopAll) {
      const { nodes = [], forMs } = await requestOkToStop(url, { all: true });
      process.stdout.write(`All nodes may stop within ${formatGracePeriod(forMs)}. Notified: ${nodes.join(', ')}\n`);
      return;
    }
    const deadlineMs = performance.now() + waitMs;
    let lastReason = '';
    for (;;) {
      const { id, okToStop, reason = '', forMs: gracePeriodMs } = await requestOkToStop(url, {});
      if (okToStop) {
        process.stdout.write(`${id} may stop within ${formatGracePeriod(gracePeriodMs)}: ${reason}\n`);
        return;
      }
      if (performance.now() + pollIntervalMs > deadlineMs)
        throw new CommandError(
          `it is not safe to stop ${id}: ${reason}; to shut down the whole cluster, run \`quorate cluster ok-to-stop --all\``,
        );
      if (reason !== lastReason) process.stdout.write(`${id} is waiting: ${(lastReason = reason)}\n`);
      await sleep(pollIntervalMs);
    }
  },
});

type OkToStopResponse = ApiResponse<'requestStopPermit'>;

const requestOkToStop = async (url: string, body: object): Promise<OkToStopResponse> =>
  (await fetchJson(url, '/api/v1/cluster/ok-to-stop', { body })) as OkToStopResponse;

const formatGracePeriod = (ms: number): string => `the next ${ms / 1_000}s`;
