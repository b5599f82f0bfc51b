/** The flags of the commands that change the archive and require `--yes`. */
import { connectionSettings } from '../../../config/client-flags.ts';
import { createBooleanSetting } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';

export const archiveChangeSettings = defineSettings({
  yes: createBooleanSetting('Applies the change. Without --yes, the command is a dry run.'),
  ...connectionSettings,
});
