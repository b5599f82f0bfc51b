/** `quorate archive write`. What it needs is loaded only when it runs, because every command loads this file. */
import { archiveWriteSettings } from '../../../config/command-flags.ts';
import { command } from '../../command.ts';

export const archiveWrite = command({
  command: 'write',
  describe: 'Add the new spans of a running cluster to an archive',
  settings: archiveWriteSettings,
  run: async ({ url, to }) => {
    const { addNewSpans } = await import('./archive-new-spans.ts');
    await addNewSpans(url, to);
  },
});
