/** The flags of `quorate cluster` and `ready`. */
import { parseDurationMs, parseNodeId, createBooleanSetting } from './flag-values.ts';
import { defineSettings } from './settings.ts';
import { connectionSettings } from './client-flags.ts';

/** Settings of `quorate cluster remove` and `replace`. */
export const removeMemberSettings = defineSettings({
  ...connectionSettings,
  force: createBooleanSetting(
    'Removes the member even if it holds the only copy of some spans (`ap` mode). Those spans are lost.',
  ),
});

/** Settings of `quorate cluster sync-cells`. */
export const syncCellsSettings = defineSettings({ ...connectionSettings });

/** Settings of `quorate cluster transfer`. */
export const transferSettings = defineSettings({
  to: {
    kind: 'scalar',
    placeholder: 'ID',
    description: 'Node to transfer leadership to.',
    parse: parseNodeId,
    default: '<the most up-to-date voter>',
  },
  ...connectionSettings,
});

/** Settings of `quorate ready`. */
export const readySettings = defineSettings({
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URL of the node to check.' },
});

/** Settings of `quorate cluster ok-to-stop`. */
export const okToStopSettings = defineSettings({
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URL of the node to be stopped.' },
  wait: {
    kind: 'scalar',
    placeholder: 'AGE',
    description: 'How long to wait for the node to become safe to stop. The command fails if this timeout expires.',
    parse: parseDurationMs,
    default: '5m',
  },
  all: createBooleanSetting('Allows all nodes to stop, for a full cluster shutdown.'),
});
