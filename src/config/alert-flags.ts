/** A node's flags for alert rules. */
import { createFileSetting, parseDirectory, parseUrl, splitItems } from './flag-values.ts';
import { InvalidValue, type Settings } from './settings.ts';

const builtInLabels = new Set(['alertname', 'tenant', 'cluster', 'trace_id', 'overflow']);

/** The last value of a name applies, and an empty one removes the label. This lets users override the Helm chart. */
function parseLabels(text: string): Readonly<Record<string, string>> | InvalidValue {
  const labels = new Map<string, string>();
  for (const item of splitItems(text).filter((part) => part !== '')) {
    const [, name, , value = ''] = /^((?!__)[A-Za-z_]\w*)\s*=\s*(["']?)(\P{C}*)\2$/u.exec(item) ?? [];
    if (name === undefined || /[\s;|\uFF0C]\w+=/.test(value))
      return new InvalidValue(
        'is not a valid list of labels. Use NAME=VALUE,... with letters, digits and underscores in names, for example namespace=tracing,env=prod',
      );
    if (builtInLabels.has(name)) return new InvalidValue(`has the label ${name}, which Quorate sets. Use another name`);
    labels.set(name, value);
  }
  return Object.fromEntries([...labels].filter(([, value]) => value !== ''));
}

export const alertSettings = {
  'alert-rules': createFileSetting(
    "YAML file of alert rules, which is reloaded automatically. The leader's file applies, so use the same one on all nodes. See alerts.md.",
  ),
  alertmanager: createFileSetting(
    'File with the URL of each Prometheus Alertmanager that receives alerts. Each URL may be followed by HTTP headers, one per line.',
  ),
  'alertmanager-labels': {
    kind: 'list',
    placeholder: 'NAME=VALUE,...',
    description:
      "Labels to add to every alert for Alertmanager, for example namespace=tracing, which routes of the Prometheus operator require. A rule's own label takes precedence.",
    parse: parseLabels,
    default: '<none>',
  },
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
  'outbound-tls': {
    kind: 'scalar',
    placeholder: 'DIR',
    description:
      'Certificates for requests to Alertmanager, webhooks, --alert-gateway and --self-traces. The directory contains ca.crt (CAs to trust besides the public ones), tls.crt and tls.key (a client certificate), or all three. Certificates are reloaded automatically.',
    parse: parseDirectory,
    default: '<none>',
  },
} as const satisfies Settings;
