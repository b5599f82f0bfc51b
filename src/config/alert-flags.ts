/** A node's flags for alert rules. */
import { createFileSetting, parseUrl } from './flag-values.ts';
import type { Settings } from './settings.ts';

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
