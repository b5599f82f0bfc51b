/** The flags for alert rules: those of a node, and those of `quorate alert`. */
import { connectionSettings, jsonSetting } from './client-flags.ts';
import { createFileSetting, parseTime, parseUrl } from './flag-values.ts';
import { defineSettings, type Settings } from './settings.ts';

export const alertSettings = {
  'alert-rules': createFileSetting(
    "YAML file of alert rules, which is reloaded automatically. The leader's file applies, so use the same one on all nodes. See alerts.md.",
  ),
  alertmanager: createFileSetting(
    'File with the URL of each Prometheus Alertmanager that receives alerts. Each URL may be followed by HTTP headers, one per line.',
  ),
  'alert-webhook': createFileSetting(
    'File that configures a webhook for alert events: the URL on the first line, followed by optional HTTP headers and signing secrets (whsec_...), one per line.',
  ),
  'alert-gateway': {
    kind: 'scalar',
    placeholder: 'URL',
    description:
      'Gateway through which a cell checks that a missing span is not in another cell before it fires an alert.',
    parse: parseUrl,
    default: '<none>',
  },
  'alert-gateway-token': createFileSetting(
    'File with a token for --alert-gateway that can read all services in the tenants of the rules.',
  ),
} as const satisfies Settings;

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
