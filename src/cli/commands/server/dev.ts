/** `quorate dev`: a first look. It runs local nodes until Ctrl-C, and says where the web UI is. */
import type { CommandModule } from 'yargs';
import { devSettings, readDevConfig } from '../../../config/dev-flags.ts';
import { extractFlags, toYargsOptions } from '../../command.ts';

export const dev: CommandModule = {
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
    // Other commands do not wait for these modules.
    const { runDev } = await import('../../../../cluster/dev.ts');
    await runDev(config);
  },
};
