/**
 * `quorate cluster ok-to-stop`: waits until a node may stop. Supervisors run it before they stop a node, so that a cluster
 * keeps its majority however many nodes are to be restarted.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { okToStopSettings } from '../../../config/command-flags.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';

const askEveryMs = 500;

export const clusterOkToStop = defineCommand({
  command: 'ok-to-stop',
  describe: 'Wait until a node may stop: one at a time, and only if the others go on',
  settings: okToStopSettings,
  epilogue:
    'The exit code is 0 if the node may stop. After its restart, the next node may stop as soon as it is ready.',
  run: async ({ url, wait: waitMs, all }) => {
    if (all) {
      const { nodes, forMs } = (await ask(url, { all })) as Answer & { readonly nodes: readonly string[] };
      process.stdout.write(`All nodes may stop within ${seconds(forMs)}. Told: ${nodes.join(', ')}\n`);
      return;
    }
    const deadlineMs = performance.now() + waitMs;
    let told = '';
    for (;;) {
      const { id, okToStop, reason, forMs } = await ask(url, {});
      if (okToStop) {
        process.stdout.write(`${id} may stop within ${seconds(forMs)}: ${reason}\n`);
        return;
      }
      if (performance.now() + askEveryMs > deadlineMs)
        throw new CommandError(
          `${id} should not stop now: ${reason}. To shut down the whole cluster, run \`quorate cluster ok-to-stop --all\`.`,
        );
      if (reason !== told) process.stdout.write(`${id} waits: ${(told = reason)}\n`);
      await pause(askEveryMs);
    }
  },
});

interface Answer {
  readonly id: string;
  readonly okToStop: boolean;
  readonly reason: string;
  readonly forMs: number;
}

const ask = async (url: string, body: object): Promise<Answer> =>
  (await fetchJson(url, '/api/v1/cluster/ok-to-stop', { body })) as Answer;

const seconds = (ms: number): string => `the next ${ms / 1_000} s`;
