/** Implements `quorate dev`: runs a cluster of local processes, optionally with sample traces. */
import { accessSync, constants, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { CommandError } from '../command.ts';
import { toError } from '../../common/errors.ts';
import type { DevConfig } from '../../config/dev-flags.ts';
import { createPrivateDirectory } from '../../platform/real/private-files.ts';
import type { LocalCluster } from './local-cluster.ts';
import { resolveClusterLayout, runNodes, readSharedSettings } from './run-nodes.ts';
import { sampleAlertRules } from './sample/payment-incident.ts';
import { SampleScenario } from './sample/sample-scenario.ts';
import { samplePrices } from './sample/support-agent.ts';
import { formatQuickStart } from './startup-messages.ts';

const nodeCountPhrases: Readonly<Record<number, string>> = {
  1: 'One node is',
  3: 'Three nodes are',
  5: 'Five nodes are',
};

/** Stores an hour of sample history, and then keeps sending traces in the background. */
async function startSample({ nodes }: LocalCluster): Promise<void> {
  const urls = nodes.map(({ http }) => http);
  const scenario = new SampleScenario(Date.now());
  await scenario.sendHistory(urls[0] ?? '').catch((error: unknown) => {
    process.stderr.write(`Could not load the sample history: ${toError(error).message}\n`);
  });
  void scenario.sendLiveTraces(urls);
}

/** Returns the path of the file. */
function writeSamplePrices(directory: string): string {
  const path = resolve(directory, 'sample-prices.json');
  writeFileSync(path, JSON.stringify(samplePrices));
  return path;
}

/** Returns the path of the file. */
function writeSampleRules(dataDir: string): string {
  const path = resolve(dataDir, 'sample-rules.yaml');
  writeFileSync(path, sampleAlertRules);
  return path;
}

/** Runs the nodes until Ctrl-C, and then exits the process. */
export async function runDev({ sample, nodes, mode, data, basePort, host }: DevConfig): Promise<never> {
  try {
    await createPrivateDirectory(data);
    accessSync(data, constants.W_OK);
  } catch (error) {
    throw new CommandError(
      `Cannot use ${data} as the data directory (${(error as Error).message}). Choose another directory with --data.`,
    );
  }
  const layout = await resolveClusterLayout(data, nodes, basePort);
  const { length: nodeCount } = layout.ids;
  return runNodes({
    ...layout,
    listenHost: host,
    environment: {
      QUORATE_RETENTION_BYTES: '1GB',
      // A variable would override the choice in a configuration file.
      ...(!process.env['QUORATE_CONFIG'] &&
        sample && { QUORATE_PRICES: writeSamplePrices(data), QUORATE_ALERT_RULES: writeSampleRules(data) }),
      ...readSharedSettings(),
      ...(mode !== null && { QUORATE_MODE: mode }),
    },
    shouldRestartKilledNodes: true,
    formatReadyMessage: async (cluster) =>
      `${nodeCountPhrases[nodeCount] ?? `${nodeCount} nodes are`} running. Press Ctrl-C to stop. Traces are stored in ${data}.

${await formatQuickStart(cluster)}`,
    ...(sample && { onReady: startSample }),
  });
}
