/** `quorate dev`: runs a local development cluster until Ctrl-C, and prints the address of the web UI. */
import { devSettings, readDevConfig } from '../../../config/dev-flags.ts';
import { extractFlags, rejectExtraArguments, toYargsOptions, printWarning, type Command } from '../../command.ts';

export const devCommand: Command = {
  command: 'dev',
  describe: 'Try out Quorate on a local three-node cluster with the web UI',
  settingTables: [devSettings],
  builder: (parser) =>
    parser
      .options(toYargsOptions(devSettings))
      .example('$0 dev --sample', 'Start with sample traces')
      .epilogue(
        'The nodes keep at most 1 GB of spans, and store every log record that has a trace ID. Set other node options through the environment, for example QUORATE_RETENTION=7d.',
      ),
  handler: async (argv) => {
    rejectExtraArguments('dev', argv);
    const config = readDevConfig({ flags: extractFlags(argv), environment: process.env, warn: printWarning });
    // Loaded on demand, so that other commands start faster.
    const { runDev } = await import('../../dev/dev.ts');
    await runDev(config);
  },
};
