/** `quorate start`: runs one node until SIGTERM. */
import { existsSync } from 'node:fs';
import type { Options } from 'yargs';
import { readNodeConfig } from '../../../config/node-config.ts';
import { checkSettings, flagGroups, nodeSettings, startSettings } from '../../../config/node-flags.ts';
import { limits } from '../../../common/limits.ts';
import type { RunningNode } from '../../../node.ts';
import { realClock } from '../../../platform/real/clock.ts';
import { preserveDataOwner } from '../../../platform/real/data-owner.ts';
import { enableAdaptiveHeapTuning } from '../../../platform/real/heap-growth.ts';
import {
  extractFlags,
  formatDocsCommand,
  rejectExtraArguments,
  toYargsOptions,
  printWarning,
  type Command,
} from '../../command.ts';
import { waitForStopSignal, stopAndExit } from '../../shutdown.ts';
import { readTextFile } from '../../files.ts';
import { finishCheck, splitCheckFlag } from './settings-check.ts';

/** The flags that `--help` shows. `--help-all` adds the others. */
const commonFlags: ReadonlySet<string> = new Set<keyof typeof startSettings>([
  'id',
  'data',
  'cluster',
  'join',
  'config',
  'http',
  'grpc',
  'peer',
  'retention',
  'retention-bytes',
  'archive',
  'tls',
  'peer-tls',
  'allow-insecure-peers',
  'auth',
  'log-level',
]);

const listOptions = (): Record<string, Options> =>
  Object.fromEntries(
    Object.entries(toYargsOptions(startSettings)).map(([name, option]) => [
      name,
      { ...option, hidden: !commonFlags.has(name) },
    ]),
  );

export const startCommand: Command = {
  command: 'start',
  describe: 'Run a node',
  settingTables: [nodeSettings, checkSettings],
  builder: (parser) =>
    Object.entries(flagGroups)
      .reduce((groupedParser, [title, names]) => groupedParser.group(names, `${title}:`), parser.options(listOptions()))
      .showHidden('help-all', 'Show help with all flags')
      .example(
        '$0 start --id n1 --data ./data/n1 --peer-tls ./certs/n1 \\\n  --cluster n1=10.0.0.1:4319,n2=10.0.0.2:4319,n3=10.0.0.3:4319',
        '',
      )
      .epilogue(
        'Run the example on three machines, setting --id to n1, n2 and n3 respectively. `quorate certificates create` issues their certificates. To run three nodes on this machine instead, use `quorate dev`.\n\n' +
          `\`quorate start --help\` shows only the common flags. For all of them, run \`quorate start --help-all\`, or see ${formatDocsCommand('configuration')}.`,
      ),
  handler: async (argv) => {
    rejectExtraArguments('start', argv);
    // libuv reads this only when the thread pool is first used, so it must be set before src/node.ts is loaded (rule
    // F4 in docs/protocol.md).
    process.env['UV_THREADPOOL_SIZE'] ??= String(limits.threadPoolSize);
    enableAdaptiveHeapTuning();
    const { isCheckOnly, flags } = splitCheckFlag(extractFlags(argv));
    const { config, warnings } = readNodeConfig({
      flags,
      environment: process.env,
      readFile: readTextFile,
      warn: printWarning,
      exists: existsSync,
    });
    // Loaded on demand, so that other commands start faster and invalid settings are reported without delay.
    const { createLogger } = await import('../../log.ts');
    const log = createLogger({ id: config.id, level: config.logLevel });
    for (const warning of warnings) log.warn(warning);
    if (isCheckOnly) {
      const { openApiResources } = await import('../../../api/startup/api-resources.ts');
      await openApiResources(config, realClock, log);
      finishCheck();
    }
    // On macOS, neither LevelDB's fsync nor O_DSYNC flushes the drive's cache.
    if (process.platform !== 'linux')
      log.warn(
        { platform: process.platform },
        'this platform is untested and for evaluation only: a power failure can lose acknowledged spans',
      );
    process.on('uncaughtException', (error) => {
      log.fatal(error, 'node stopped to protect its data after an internal error: restart it and report this bug');
      process.exit(1);
    });
    let runningNode: RunningNode | null = null;
    const hasReloadableFiles = [config.auth, config.audit, config.tls, config.peerTls].some((files) => files !== null);
    const stopSignal = waitForStopSignal(
      'node',
      log,
      hasReloadableFiles ? () => void runningNode?.reloadFiles() : null,
    );
    const stopController = new AbortController();
    void stopSignal.then(() => stopController.abort());
    preserveDataOwner(config.data, { onForeignOwner: 'allow' });
    const { startNode } = await import('../../../node.ts');
    const node = await startNode(config, log, stopController.signal).catch((error: unknown) => {
      if (error !== stopController.signal.reason) throw error;
      log.info('node stopped during startup');
      process.exit(0);
    });
    runningNode = node;
    void stopSignal.then((signal) => stopAndExit('node', node, signal, log));
    void node.failed.then((error) => {
      log.fatal(error, 'node stopped after an unrecoverable error');
      process.stderr.write(`${error.message}\n`);
      process.exit(1);
    });
  },
};
