/** `quorate gateway`: runs one gateway until SIGTERM. */
import { gatewaySettings, readGatewayConfig } from '../../../config/gateway-flags.ts';
import type { RunningGateway } from '../../../gateway.ts';
import { controlHeapHeadroom } from '../../../platform/real/heap-headroom.ts';
import { extractFlags, rejectExtraArguments, toYargsOptions, printWarning, type Command } from '../../command.ts';
import { waitForStopSignal, stopAndExit } from '../../shutdown.ts';
import { readTextFile } from '../../files.ts';
import { finishCheck, splitCheckFlag } from './settings-check.ts';

export const gatewayCommand: Command = {
  command: 'gateway',
  describe: 'Run a gateway, which provides a single address for all nodes',
  settingTables: [gatewaySettings],
  builder: (parser) =>
    parser
      .options(toYargsOptions(gatewaySettings))
      .example(
        '$0 gateway --members http://10.0.0.1:4318,http://10.0.0.2:4318 \\\n  --http 0.0.0.0:4318 --grpc 0.0.0.0:4317',
        '',
      )
      .epilogue(
        'Gateways are stateless. Run as many as you need, for example one per machine or several behind a load balancer.',
      ),
  handler: async (argv) => {
    rejectExtraArguments('gateway', argv);
    controlHeapHeadroom();
    const { isCheckOnly, flags } = splitCheckFlag(extractFlags(argv));
    const config = readGatewayConfig({
      flags,
      environment: process.env,
      readFile: readTextFile,
      warn: printWarning,
    });
    if (isCheckOnly) finishCheck();
    // Loaded on demand, so that invalid settings are reported without delay.
    const { createLogger } = await import('../../log.ts');
    const log = createLogger({ id: 'gateway', level: config.logLevel });
    let runningGateway: RunningGateway | null = null;
    const hasReloadableFiles = config.auth !== null || config.cells !== null || config.tls !== null;
    const stopSignal = waitForStopSignal(
      'gateway',
      log,
      hasReloadableFiles ? () => void runningGateway?.reloadFiles() : null,
    );
    const { startGateway } = await import('../../../gateway.ts');
    runningGateway = await startGateway(config, log);
    await stopAndExit('gateway', runningGateway, await stopSignal, log);
  },
};
