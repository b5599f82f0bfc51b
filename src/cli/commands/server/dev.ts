/** `quorate dev`: runs a local trial cluster until Ctrl-C, and prints the address of the web UI. */
import type { CommandModule } from 'yargs';
import { devSettings, readDevConfig } from '../../../config/dev-flags.ts';
import { extractFlags, toYargsOptions } from '../../command.ts';

export const devCommand: CommandModule = {
  command: 'dev',
  describe: 'Try Quorate: run three nodes on this machine, with the web UI',
  builder: (parser) =>
    parser
      .options(toYargsOptions(devSettings))
      .example('$0 dev --sample', 'with traces to look at')
      .epilogue(
        'The nodes keep 1 GB of spans at most. Other settings come from the environment, such as QUORATE_RETENTION=7d.',
      ),
  handler: async (argv) => {
    const config = readDevConfig({ flags: extractFlags(argv), environment: process.env });
    // Loaded on demand, so that other commands start faster.
    const { runDev } = await import('../../../../cluster/dev.ts');
    await runDev(config);
  },
};
