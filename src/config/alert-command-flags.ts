/** The flags of `quorate alert`. */
import { connectionSettings, jsonSetting } from './client-flags.ts';
import { parseTime } from './flag-values.ts';
import { defineSettings } from './settings.ts';

export const alertListSettings = defineSettings({ json: jsonSetting, ...connectionSettings });

export const alertTestSettings = defineSettings({
  from: {
    kind: 'scalar',
    placeholder: 'TIME',
    description: 'Start of the time range: an age such as 24h, or a timestamp such as "2026-12-21 13:52".',
    parse: parseTime,
    default: '<one hour before the end>',
  },
  to: {
    kind: 'scalar',
    placeholder: 'TIME',
    description: 'End of the time range, in the same format as --from.',
    parse: parseTime,
    default: '<now>',
  },
  ...alertListSettings,
});
